"""A version that was stored while its file was open yields to every concurrent change, in any order of merging."""

import itertools
from contextlib import closing
from functools import partial

import pytest
from names.name_tables import Tables, content

from ralnode.api import Facts
from ralnode.namespace.model.mount_marks import UNFINISHED, Mark
from ralnode.namespace.model.rows import DAY_MS, HOUR_MS, encode_facts
from ralnode.namespace.retention.mount_history import MountHistory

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


@pytest.mark.parametrize("first", [0, 1])
@pytest.mark.parametrize("is_deleted", [False, True])
def test_other_attributes_make_no_conflict_copy_unless_the_file_is_then_deleted(pool, first, is_deleted):
    former, successor, _ = pool.nodes
    former.put(FILM, content("old"))
    pool.meet()
    store_open(former, "fragment")
    pool.now += 1000
    successor.put(FILM, content("old"), encode_facts(Facts(mode=0o600)), may_amend=True)
    if is_deleted:
        successor.delete(FILM)
    pool.nodes[first].pull(pool.nodes[1 - first])
    pool.meet()
    assert films(successor) == [COPY if is_deleted else (FILM, "fragment")]


def test_equal_content_makes_no_conflict_copy(pool):
    store_open(pool.nodes[0], "fragment")
    pool.nodes[1].put(FILM, content("fragment"))
    pool.meet()
    assert films(pool.nodes[1]) == [(FILM, "fragment")]


@pytest.mark.parametrize("first", [0, 1])
@pytest.mark.parametrize("expiring", [(0,), (1,), (0, 1)])
@pytest.mark.parametrize("has_old", [False, True])
def test_a_file_that_stays_open_keeps_its_name_while_a_peer_is_away_for_days(pool, first, expiring, has_old):
    writer, history = pool.nodes[0], MountHistory()
    if has_old:
        writer.put(FILM, content("old"))
    pool.now += HOUR_MS + 60_000
    facts = encode_facts(Facts(meta={**Mark(pool.now + 1, 1).as_meta(), UNFINISHED: ""}))

    def commit(batch, label):
        replaced = batch.table.shown_at(FILM)
        batch.put(FILM, content(label), facts, is_separate=True, may_thin=False)
        history.note_written(batch, FILM, replaced, is_open=label != "start")

    for label in ("start", "begun", "other", "fragment"):
        pool.now += 30_000
        writer.change(partial(commit, label=label))
        writer.release([row for row in writer.rows().values() if row.is_held])
        if label == "begun":
            pool.meet()
    pool.now += 2 * DAY_MS
    for number in expiring:
        pool.nodes[number].expire(pool.now)
    pool.nodes[first].pull(pool.nodes[1 - first])
    pool.meet()
    assert films(writer) == [(FILM, "fragment")]


@pytest.mark.parametrize("has_saved", [False, True])
def test_one_of_two_unfinished_versions_keeps_the_name(pool, has_saved):
    former, successor, _ = pool.nodes
    if has_saved:
        former.put(FILM, content("start"))
        successor.put(FILM, content("whole"))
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
