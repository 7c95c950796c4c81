"""Searching and counting in steps gives what reading the whole table gives, now and at any time."""

from contextlib import closing, suppress
from unittest.mock import patch

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from names.name_search import find_names
from names.name_tables import Tables, content

from ralnode.api import RalnodeError
from ralnode.namespace.model.rows import Kind, folders_above
from ralnode.namespace.query import paged_walk
from ralnode.namespace.query.paged_walk import Walk, count_step, find_step
from ralnode.namespace.query.patterns import Pattern
from ralnode.namespace.query.views import PastView, View, view_of
from ralnode.util.folders import is_within

PATHS = ("a", "a/x", "a/y", "a/b", "a/b/y", "a/b c/z", "a/b/c/z", "a-b/x", "a b/c/x", "a0/x", "d", "d/e/f", "é/x")
STEPS = st.lists(
    st.tuples(st.sampled_from(("put", "put", "put", "delete", "meet")), st.integers(0, 1), st.sampled_from(PATHS)),
    min_size=5,
    max_size=20,
)


@pytest.mark.parametrize(
    ("text", "name", "matches"),
    [
        ("*.heic", "IMG 1.HEIC", True),
        ("*.heic", "a.heic.txt", False),
        ("img_[0-3]?.*", "IMG_27.jpg", True),
        ("img_[!0-3]?.*", "IMG_27.jpg", False),
        ("k?ln*", "Ko\u0308ln.jpg", True),
        ("K\u00d6*", "ko\u0308ln", True),
        ("stra?e", "Straße", True),
        ("STRASSE*", "Straße 1", True),
        ("[draft]", "plan [Draft].odt", True),
        ("* copy.jpg", "photocopy.jpg", False),
        ("2026 tax", "Tax return 2026.pdf", True),
        ("a[", "a[1", True),
        ("[z-a]", "m", False),
    ],
)
def test_a_pattern_is_words_or_matches_the_whole_name(text: str, name: str, matches: bool) -> None:
    assert Pattern(text).among(["other", name]) == [name] * matches


@pytest.mark.slow
@settings(max_examples=40, deadline=None)
@given(STEPS, st.sampled_from((1, 2, 50)), st.sampled_from((1, 2, 50)), st.sampled_from(("", "a")))
def test_steps_of_any_size_find_and_count_every_name_once(steps, range_size: int, limit: int, top: str) -> None:
    with (
        closing(Tables(2, 2)) as pool,
        patch.object(View, "RANGE_NAMES_MAX", range_size),
        patch.object(PastView, "RANGE_NAMES_MAX", range_size),
        patch.object(paged_walk, "STEP_NAMES_MAX", limit * 10),
    ):
        times = []
        for number, (what, who, path) in enumerate(steps):
            pool.now += 1000
            with suppress(RalnodeError):
                if what == "put":
                    pool.nodes[who].put(path, content(f"{path} {number}"))
                elif what == "delete":
                    pool.nodes[who].delete(path)
                else:
                    pool.meet()
            times.append(pool.now + 500)
        pool.meet()
        txn = pool.nodes[0].names.txn
        for time_ms in (None, times[len(times) // 2], times[-1]):
            rows = txn.everything() if time_ms is None else ((row.path, row) for row in txn.at("", time_ms))
            below = {path: row for path, row in rows if path != top and is_within(path, top)}
            paths = {each for path in below for each in (*folders_above(path), path)} - {top}
            found, place = list[str](), ""
            while True:
                more, place = find_step(view_of(txn, time_ms), Walk(top, place), Pattern("*"), limit)
                found += [each.path for each in more]
                if not place:
                    break
            assert sorted(found) == sorted(paths)
            totals: paged_walk.Totals = {}
            while place := count_step(view_of(txn, time_ms), Walk(top, place), totals, 9, limit)[0]:
                pass
            files = {path: row.content.size_bytes for path, row in below.items() if row.content.kind is Kind.FILE}
            inside = {
                each: [files[path] for path in files if is_within(path, each)] for each in {top, *paths} - {*files}
            }
            assert totals == {each: (len(sizes), sum(sizes)) for each, sizes in inside.items()}


def test_a_step_that_finds_nothing_ends_all_the_same(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(paged_walk, "STEP_NAMES_MAX", 30)
    with closing(Tables(2)) as pool:
        for number in range(9):
            pool.nodes[0].put(f"d/{number}/file {number}", content(str(number)))
        txn = pool.nodes[0].names.txn
        assert find_step(View(txn), Walk("d"), Pattern("file 8"), 5) == ([], "d/0/file 0")
        assert find_names(txn, "d", "file 8", 5) == ["d/8/file 8"]
