"""Whole folders are moved, removed and erased by a few statements, with the result of doing it row by row."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, suppress
from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from names.name_search import find_names
from names.name_tables import Node, Tables, content

from ralnode.api import BadNameError, Facts, RalnodeError
from ralnode.namespace.integrity.checksums import digest_of
from ralnode.namespace.integrity.verification import check_all
from ralnode.namespace.model.rows import DAY_MS, Content, Kind, encode_facts
from ralnode.namespace.query import totals, trash_summary
from ralnode.namespace.query.views import View
from ralnode.namespace.sync import delta, delta_encoder, merge
from ralnode.namespace.write import bulk_move

PATHS = ("a", "a/x", "a/b", "a/b/y", "a/b/c/z", "a-b/x", "d", "d/b", "d/e/f")
SETTINGS = ({"copies": 1}, {"keep_seconds": 5 * 86_400}, {"quota_bytes": 250})
STEPS = st.lists(
    st.tuples(
        st.sampled_from(("put", "put", "put", "move", "move", "set", "delete", "meet")),
        st.integers(0, 1),
        st.sampled_from(PATHS),
        st.integers(0, len(PATHS) - 1),
    ),
    min_size=10,
    max_size=30,
)


@pytest.fixture
def pool() -> Iterator[Tables]:
    with closing(Tables(2, 2)) as tables:
        yield tables


def everything(node: Node) -> list[list[tuple[object, ...]]]:
    check_all(node.table.db)
    names = ("rows", "changes", "entries", "writers", "sums", "digests")
    return [node.table.db.execute(f"SELECT * FROM {name}").fetchall() for name in names]


def played(steps: list[tuple[str, int, str, int]]) -> list[object]:
    with closing(Tables(2, 3)) as pool:
        for what, who, path, number in steps:
            node = pool.nodes[who]
            with suppress(RalnodeError):
                if what == "put":
                    node.put(path, content(number % 4))
                elif what == "move":
                    node.move(path, PATHS[number])
                elif what == "set":
                    node.set_policy(path, SETTINGS[number % 3])
                elif what == "delete":
                    node.delete(path)
                else:
                    pool.meet()
        pool.meet()
        return [(everything(node), node.copies) for node in pool.nodes]


@pytest.mark.slow
@settings(max_examples=20, deadline=None)
@given(STEPS)
def test_bulk_and_single_rows_give_the_same_table(steps: list[tuple[str, int, str, int]]) -> None:
    in_bulk = played(steps)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(bulk_move, "can_move_in_bulk", lambda *_arguments: False)
        patch.setattr(merge, "FRAME_ROWS", 1)
        patch.setattr(delta_encoder, "FRAME_ROWS", 1)
        assert played(steps) == in_bulk


def instructions(count: int, *, are_equal: bool) -> list[int]:
    """Return SQLite's work for each step in the life of a folder, on its node and on a peer."""
    with closing(Tables(2, 2)) as pool:
        (a, b), found = pool.nodes, [0]
        a.change(lambda batch: [batch.put(f"d/{n}", content(0 if are_equal else n)) for n in range(count)])
        b.pull(a)
        for node in pool.nodes:
            node.table.db.set_progress_handler(lambda: found.append(found.pop() + 1), 100)
        for step in (
            lambda: a.move("d", "e"),
            lambda: a.delete("e"),
            lambda: (a.names.txn.deleted("", 10), a.names.txn.deleted_last("e")),
            lambda: a.erase("e"),
            lambda: a.expire(pool.now),
        ):
            pool.now += 31 * DAY_MS if len(found) == 5 else 0
            step()
            b.pull(a)
            found.append(0)
        assert not a.rows() and digest_of(a.table.db) == digest_of(b.table.db)
        return found[:-1]


@pytest.mark.slow
@pytest.mark.parametrize("are_equal", [False, True])
@pytest.mark.release(reason="a failure costs speed, and no data")
def test_work_grows_no_faster_than_the_folder(are_equal: bool) -> None:
    few, many = (instructions(count, are_equal=are_equal) for count in (200, 600))
    assert all(more < 3.3 * less for less, more in zip(few, many, strict=True)), (few, many)


@pytest.mark.parametrize("folder", ["", "d"])
def test_emptying_the_trash_counts_only_contents_that_no_other_row_has(pool: Tables, folder: str) -> None:
    node = pool.nodes[0]
    for path, number in {"d/alone": 1, "d/twin": 1, "d/present": 2, "present": 2, "d/shared": 3, "e/shared": 3}.items():
        node.put(path, replace(content(number), size_bytes=10**number))
    node.delete("d")
    node.delete("e")
    before_bytes = node.names.txn.trash_bytes()
    trash_summary.note_trash(node.table, folder)
    node.change(lambda batch: batch.empty_trash(folder))
    assert (
        trash_summary.freed_bytes(node.table) == before_bytes - node.names.txn.trash_bytes() == (10 if folder else 1010)
    )


def test_a_moved_link_is_renamed_and_not_deleted(pool: Tables) -> None:
    node = pool.nodes[0]
    looks = node.names.txn
    for name in ("kept", "removed"):
        facts = encode_facts(Facts(1, target=name))
        node.change(lambda batch, name=name, facts=facts: batch.put(f"d/{name}", Content(Kind.LINK), facts))
    node.move("d", "e")
    assert looks.deleted("", 10) == [] and looks.deleted_last("d") == []
    assert [(each.what, each.other) for each in looks.history("e/kept", 10)] == [("renamed", "d/kept"), ("added", "")]
    assert [(each.what, each.other) for each in looks.history("d/kept", 10)] == [("renamed", "e/kept"), ("added", "")]
    node.delete("e/removed")
    assert [each.path for each in looks.deleted("", 10)] == ["e/removed"]
    assert [row.path for row in looks.deleted_last("e")] == ["e/removed"]


def test_each_file_of_a_removed_folder_gets_its_nearest_keep(pool: Tables) -> None:
    a, _ = pool.nodes
    for path in ("d/x", "d/e/x", "d/e/f/x", "d/e/y"):
        a.put(path, content(path))
    for path, days in (("d/e", 5), ("d/e/f", 7), ("d/e/y", 9), ("d/none", 11)):
        a.set_policy(path, {"keep_seconds": days * 86_400})
    assert totals.keep_times(a.table, "d") == tuple(days * 86_400 for days in (5, 7, 9, 30))
    a.delete("d")
    kept = {row.path: (row.until - row.ended) / DAY_MS for row in a.rows().values()}
    assert kept == {"d/x": 30, "d/e/x": 5, "d/e/f/x": 7, "d/e/y": 9}


def test_a_folders_own_keep_is_not_reported_if_all_its_files_have_another(pool: Tables) -> None:
    node, _ = pool.nodes
    node.put("d/e/x", content(1))
    node.set_policy("d/e", {"keep_seconds": 5 * 86_400})
    assert totals.keep_times(node.table, "d") == (5 * 86_400,)


def test_a_search_of_the_trash_lists_each_matching_folder_and_file(pool: Tables) -> None:
    node, _ = pool.nodes
    for path in ("d/tax/old tax/letter", "d/tax/tax.pdf", "d/other"):
        node.put(path, content(path))
    node.delete("d")
    found = {each.path: each.file_count for each in node.names.txn.deleted("", 10, "tax")}
    assert found == {"d/tax": 2, "d/tax/old tax": 1, "d/tax/tax.pdf": 1}


def test_a_history_can_end_at_a_past_time(pool: Tables) -> None:
    node, _ = pool.nodes
    node.put("file", content(1))
    then_ms = pool.now
    node.delete("file")
    assert [each.what for each in node.names.txn.history("file", 10, then_ms)] == ["added"]


def test_a_move_that_makes_one_path_too_long_changes_nothing(pool: Tables) -> None:
    a, _ = pool.nodes
    a.put("d/a", content(1))
    a.put("d/" + "/".join(["ä" * 127] * 4), content(2))
    a.move("d", "dddd")
    before = everything(a)
    with pytest.raises(BadNameError, match="1,025 bytes"):
        a.move("dddd", "ddddd")
    assert everything(a) == before


@pytest.mark.parametrize("at_once", [1, 2, 1000])
def test_search_finds_the_same_however_the_names_are_cut(pool: Tables, monkeypatch, at_once: int) -> None:
    monkeypatch.setattr(View, "RANGE_NAMES_MAX", at_once)
    a, _ = pool.nodes
    for path in ("d/Straße", "d/x", "d/y STRASSE", "d/strasse 2/z", "d-e/strasse", "strasse"):
        a.put(path, content(path))
    found = [find_names(a.names.txn, folder, "strasse", 10) for folder in ("d", "")]
    assert found[0] == ["d/Straße", "d/y STRASSE", "d/strasse 2"]
    assert sorted(found[1]) == sorted([*found[0], "d-e/strasse", "strasse"])


@pytest.mark.parametrize("portion", ["81c001", "81d81c80", "9f01ff", "811801", "810100"])
def test_a_portion_with_tags_or_in_another_encoding_is_refused(portion: str) -> None:
    with pytest.raises(ValueError, match=r"tags|open|shortest|behind"):
        delta._decoded(bytes.fromhex(portion))
