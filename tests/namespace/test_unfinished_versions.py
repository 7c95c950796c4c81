"""A version that was stored while its file was open yields to every concurrent change, in any order of merging."""

import itertools
from contextlib import closing

import pytest
from names.name_tables import Tables, content

from ralnode.api import Facts
from ralnode.namespace.model.mount_marks import UNFINISHED, Mark
from ralnode.namespace.model.rows import DAY_MS, HOUR_MS, encode_facts

FILM = "videos/film"
LABELS = {content(label).root: label for label in ("old", "other", "start", "fragment", "whole", "begun")}


@pytest.fixture
def pool():
    with closing(Tables(2, 2, 2)) as made:
        made.nodes[0].put("videos/other", content("other"))
        yield made


def store_open(node, *labels):
    """Write the versions of one save, as a mount for SMB does while the file is open."""
    meta = {**Mark(node.pool.now + 1, 1).as_meta(), UNFINISHED: ""}
    for label in labels:
        node.put(FILM, content(label), encode_facts(Facts(meta=meta)))


def films(node):
    """Return the label of each film, by its path without the details of a conflict copy."""
    shown = ((path, LABELS.get(row.content.root)) for path, row in node.names.txn.everything())
    return sorted((path.partition("from ")[0], label) for path, label in shown if "/film" in path)


def repeat(node):
    node.put(FILM, content("whole"))


def repeat_slowly(node):
    """The version of the closed file differs from the last open one only by its mark."""
    store_open(node, "whole")
    node.put(FILM, content("whole"), may_amend=True)


def repeat_the_old_content(node):
    node.put(FILM, content("old"), encode_facts(Facts(meta=Mark(node.pool.now, 2).as_meta())))


def delete(node):
    if not node.table.exists(FILM):
        repeat(node)
    node.delete(FILM)


def rename_folder(node):
    node.move("videos", "films")


COPY, MOVED_COPY = ("videos/film (", "fragment"), ("films/film (", "fragment")
STORIES = [
    ((repeat,), [(FILM, "whole"), COPY]),
    ((repeat_slowly,), [(FILM, "whole"), COPY]),
    ((delete,), [COPY]),
    ((repeat, rename_folder), [("films/film", "whole"), MOVED_COPY]),
    ((repeat_the_old_content, rename_folder), [("films/film", "old"), MOVED_COPY]),
    ((delete, rename_folder), [MOVED_COPY]),
    ((rename_folder, lambda node: node.put("films/film", content("whole"))), [("films/film", "whole"), MOVED_COPY]),
    (
        (rename_folder, lambda node: node.put("films/film", content("whole")), lambda node: node.delete("films/film")),
        [MOVED_COPY],
    ),
    ((rename_folder,), [("films/film", "fragment")]),
    ((), [(FILM, "fragment")]),
]


@pytest.mark.parametrize(("changes", "expected"), STORIES)
@pytest.mark.parametrize("before", [None, "old", "start"])
@pytest.mark.parametrize("ahead_ms", [-HOUR_MS, HOUR_MS])
def test_a_fragment_never_undoes_a_concurrent_change(changes, expected, before, ahead_ms):
    for first, second in itertools.permutations(range(3), 2):
        with closing(Tables(2, 2, 2)) as pool:
            former, successor, _ = pool.nodes
            former.put("videos/other", content("other"))
            if before == "old":
                former.put(FILM, content("old"))
            elif before == "start":
                store_open(former, "start")
            pool.meet()
            pool.now += 2 * HOUR_MS + ahead_ms
            store_open(former, "begun", "fragment")
            pool.now -= ahead_ms
            for change in changes:
                change(successor)
            pool.now += 2 * HOUR_MS
            pool.nodes[first].pull(pool.nodes[second])
            if {first, second} == {0, 1} and rename_folder not in changes:
                assert films(pool.nodes[first]) == expected
            pool.meet()
            assert [films(node) for node in pool.nodes] == [expected] * 3


@pytest.mark.parametrize("is_deleted", [False, True])
@pytest.mark.parametrize("first", [0, 1])
def test_a_deletion_counts_after_it_has_left_the_trash_but_other_expiries_do_not(pool, first, is_deleted):
    former, successor, _ = pool.nodes
    former.put(FILM, content("old"))
    store_open(former, "start", "begun")
    former.release(list(former.rows().values()))
    facts = former.table.shown_at(FILM).facts
    pool.meet()
    former.put(FILM, content("fragment"), facts)
    if is_deleted:
        successor.delete(FILM)
    pool.now += 45 * DAY_MS
    successor.expire(pool.now)
    pool.nodes[first].pull(pool.nodes[1 - first])
    pool.meet()
    assert films(successor) == [COPY if is_deleted else (FILM, "fragment")]


def test_neither_other_attributes_nor_equal_content_make_a_conflict_copy(pool):
    former, successor, third = pool.nodes
    former.put(FILM, content("old"))
    pool.meet()
    store_open(former, "fragment")
    successor.put(FILM, content("old"), encode_facts(Facts(mode=0o600)), may_amend=True)
    former.pull(successor)
    third.put(FILM, content("fragment"))
    pool.meet()
    assert films(successor) == [(FILM, "fragment")]


def test_one_of_two_unfinished_versions_keeps_the_name(pool):
    former, successor, _ = pool.nodes
    store_open(former, "fragment")
    store_open(successor, "begun")
    pool.meet()
    assert films(former) == [(FILM, "begun"), COPY]


def test_a_finished_version_still_outlasts_a_concurrent_deletion(pool):
    former, successor, _ = pool.nodes
    former.put(FILM, content("old"))
    pool.meet()
    store_open(former, "fragment")
    repeat(former)
    successor.delete(FILM)
    pool.meet()
    assert films(successor) == [(FILM, "whole")]
