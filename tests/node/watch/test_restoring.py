"""Restoring a watched folder to an earlier time."""

from datetime import UTC, datetime

import pytest

from ralnode.api import OccupiedError, RefusedError, UsageError
from ralnode.names.clashing import resolve_one
from ralnode.names.rows import DAY_MS, KEEP_MS

FILES = {"d/a": b"a", "d/b": b"b", "d/sub/c": b"c"}


async def moment(lab):
    clock = await lab.node.keeper.look(lambda names: names.table.value("clock"))
    return f"d@{datetime.fromtimestamp(clock / 1000, UTC).isoformat()}"


@pytest.fixture
async def then(lab):
    await lab.store(FILES)
    return await moment(lab)


async def test_later_files_stay_or_go_and_the_watcher_does_not_undo_it(lab, then):
    tree = lab.node.tree
    (lab.path / "d/b").rename(lab.path / "d/b.locked")
    (lab.path / "d/empty/too").mkdir(parents=True)
    await lab.store({"d/a": b"encrypted", "d/new/note": b"pay"})
    assert (await tree.restore(then)).later_paths == ("d/b.locked", "d/new/note")
    done = await tree.restore(then, trash_later=True)
    assert (done.trashed_count, done.later_count, done.may_be_incomplete) == (2, 0, False)
    assert {line.path for line in (await tree.trash("d")).deleted} == {"d/b.locked", "d/new"}
    lab.start()
    await lab.store({"d/photo": b"photo"})
    assert await lab.pool() == FILES | {"d/photo": b"photo"}
    assert [item.name for item in await tree.list("d")] == ["a", "b", "photo", "sub"]


async def test_files_and_folders_that_swapped_places_need_the_option(lab, then):
    tree = lab.node.tree
    for old, new in (("d/a", "d/x"), ("d/sub", "d/a"), ("d/x", "d/sub")):
        await tree.move(old, new)
    swapped, before = await lab.pool(), await moment(lab)
    with pytest.raises(OccupiedError, match="--trash-later"):
        await tree.restore(then)
    assert (await tree.restore(then, trash_later=True)).trashed_paths == ("d/a/c", "d/sub")
    assert await lab.pool() == FILES
    await tree.restore(before, trash_later=True)
    assert await lab.pool() == swapped


async def test_conflict_copies_are_as_they_were(lab, then):
    def clash(batch):
        for other in ("d/b", "d/sub/c"):
            batch.put_new("d/a", batch.table.shown_at(other).content)
        resolve_one(batch.table, "d/a")

    await lab.node.keeper.change(clash)
    clashing, during = await lab.pool(), await moment(lab)
    assert len(clashing) == 5
    for reference, files in ((during, clashing), (then, FILES), (during, clashing)):
        await lab.node.tree.restore(reference, trash_later=True)
        assert await lab.pool() == files


@pytest.mark.parametrize("has_expired", [False, True])
async def test_all_that_is_left_of_a_file_stays(lab, then, has_expired):
    tree = lab.node.tree
    await lab.edit_in_pool("d/a", b"newer")
    await tree.move("d/b", "d/x")
    await tree.move("d/x", "d/y")
    await tree.empty_trash("d")
    if has_expired:
        await lab.node.keeper.change(lambda batch: batch.rows.expire(batch.clock + KEEP_MS + DAY_MS))
    done = await tree.restore(then, trash_later=True)
    assert (done.may_be_incomplete, done.lost_paths) == (has_expired, () if has_expired else ("d/a", "d/b"))
    assert await lab.pool() == {"d/a": b"newer", "d/y": b"b", "d/sub/c": b"c"}


async def test_a_refused_restore_changes_nothing(lab, then):
    await lab.store({"d/a": b"newer", "d/later": b"later"})
    await lab.node.tree.set_policy("d/later", {"keep_seconds": 0})
    before = await lab.rows()
    for reference, words in ((then, "for good"), ("d", "give a time"), ("d@2001-01-01", "nothing is kept")):
        with pytest.raises((RefusedError, UsageError), match=words):
            await lab.node.tree.restore(reference, trash_later=True)
    assert await lab.rows() == before
