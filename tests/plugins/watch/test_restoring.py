"""Restoring a watched folder to an earlier time."""

from datetime import UTC, datetime

import pytest

from ralnode.api import OccupiedError, RefusedError, UsageError
from ralnode.api.past import MixedRestoreError
from ralnode.namespace.model.conflicts import resolve_one
from ralnode.namespace.model.rows import DAY_MS, KEEP_MS
from ralnode.namespace.query.deleted_files import SAME_DELETION_MS

pytestmark = pytest.mark.slow

FILES = {"d/a": b"a", "d/b": b"b", "d/sub/c": b"c"}


async def moment(lab):
    clock = await lab.node.namespace_db.read(lambda names: names.table.value("clock"))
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
    assert (await tree.restore(then, partial=True)).later_paths == ("d/b.locked", "d/new/note")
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
    with pytest.raises(MixedRestoreError, match=r"2 later files would stay.*: d/a, d/sub"):
        await tree.restore(then)
    done = await tree.restore(then, partial=True)
    assert (done.file_count, done.taken_paths, await lab.pool()) == (1, ("d/a", "d/sub"), swapped)
    assert "--trash-later" in done.notes[-1]
    assert (await tree.restore(then, trash_later=True)).trashed_paths == ("d/a/c", "d/sub")
    assert await lab.pool() == FILES
    await tree.restore(before, trash_later=True)
    assert await lab.pool() == swapped


async def test_conflict_copies_are_as_they_were(lab, then):
    def clash(batch):
        for other in ("d/b", "d/sub/c"):
            batch.put_new("d/a", batch.table.shown_at(other).content)
        resolve_one(batch.table, "d/a")

    await lab.node.namespace_db.change(clash)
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
        await lab.node.namespace_db.change(lambda batch: batch.rows.expire(batch.clock + KEEP_MS + DAY_MS))
    done = await tree.restore(then, trash_later=True, partial=True)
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


async def test_a_name_that_is_now_of_the_other_kind_holds_up_nothing_else(lab, then):
    tree, intruders = lab.node.tree, {"d/sub": b"file", "d/a/x": b"folder"}
    await tree.remove("d")
    for path, data in intruders.items():
        await lab.edit_in_pool(path, data)
    done = await tree.restore(then, partial=True)
    assert (done.file_count, done.taken_count, done.taken_paths) == (1, 2, ("d/a", "d/sub"))
    assert any("2 names not restored" in note and "d/a, d/sub" in note for note in done.notes)
    assert await lab.pool() == intruders | {"d/b": b"b"}
    for path in done.taken_paths:
        with pytest.raises(OccupiedError, match=f"{path}.*Nothing was changed. Rename"):
            await tree.restore(path + then[1:])
        await tree.move(path, f"{path}2")
        await tree.restore(path + then[1:])
    assert await lab.pool() == FILES | {"d/sub2": b"file", "d/a2/x": b"folder"}


async def test_a_deleted_file_comes_back_beside_a_folder_but_a_deleted_folder_needs_its_name(lab, then):
    tree, intruders = lab.node.tree, {"d/sub": b"file", "d/a/x": b"folder"}
    await tree.remove("d")
    for path, data in intruders.items():
        await lab.edit_in_pool(path, data)
    assert (await tree.restore("d")).taken_paths == ("d/sub",)
    assert await lab.pool() == intruders | {"d/a (2)": b"a", "d/b": b"b"}
    with pytest.raises(OccupiedError, match=r"d/sub.*Nothing was changed. Rename"):
        await tree.restore("d/sub")
    await tree.move("d/sub", "d/sub2")
    await tree.restore("d/sub")
    assert (await lab.pool())["d/sub/c"] == b"c"


async def test_of_a_deleted_file_and_folder_of_one_name_the_later_gets_the_name(lab, then):
    def replace_and_delete(batch):
        content = batch.table.shown_at("d/b").content
        batch.delete("d")
        batch.rows.clock += 1
        for path in ("d/sub", "d/a/x"):
            batch.put(path, content)
        batch.rows.clock += 1
        batch.delete("d")

    await lab.node.namespace_db.change(replace_and_delete)
    assert (await lab.node.tree.restore("d")).taken_paths == ("d/sub",)
    assert await lab.pool() == dict.fromkeys(("d/b", "d/sub", "d/a/x"), b"b") | {"d/a (2)": b"a"}


async def test_a_deletion_that_cannot_be_undone_does_not_hide_the_one_before(lab, then):
    def delete_apart(batch):
        batch.delete("d/b")
        batch.rows.clock += 2 * SAME_DELETION_MS
        batch.delete("d/sub")

    await lab.node.namespace_db.change(delete_apart)
    await lab.edit_in_pool("d/sub", b"file")
    assert (await lab.node.tree.restore("d")).taken_paths == ("d/sub",)
    assert await lab.pool() == {"d/a": b"a", "d/b": b"b", "d/sub": b"file"}


async def test_what_may_be_left_of_a_file_keeps_its_name_and_the_rest_comes_back(lab, then):
    tree = lab.node.tree
    await tree.remove("d/sub")
    await tree.move("d/b", "d/sub")
    await tree.empty_trash("d/b")
    await tree.remove("d/a")
    done = await tree.restore(then, trash_later=True, partial=True)
    assert (done.taken_paths, done.trashed_count) == (("d/sub",), 0)
    assert await lab.pool() == {"d/a": b"a", "d/sub": b"b"}
