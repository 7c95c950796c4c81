"""Deleted empty folders and scratch files leave the trash together with the files that are erased."""

import pytest

from ralnode.namespace.model.authors import note_scratch

pytestmark = pytest.mark.slow


async def test_an_erase_leaves_no_empty_folder_in_the_trash(house):
    for path in ("d/x", "a/stays"):
        await house.put(path)
    for path in ("d", "a/secret"):
        await house.tree.make_folder(f"{path}/empty")
    for path in ("d/x", "d", "a/secret"):
        await house.tree.remove(path)
    (item,) = (each for each in (await house.tree.trash("")).deleted if each.path == "d")
    await house.run("erase_deleted", path="d", deleted_unix_ms=item.deleted_unix_ms)
    await house.run("mv", old="a", new="b", erase_history=True)
    assert not (await house.tree.trash("")).deleted


@pytest.mark.parametrize("is_erased", [True, False], ids=["erased", "restored"])
async def test_the_item_of_a_folder_covers_a_scratch_file_that_went_last(house, is_erased):
    def delete_scratch(batch):
        row = batch.table.shown_at("d/scratch")
        batch.delete("d/scratch")
        note_scratch(batch, row)

    for path in ("d/old", "d/scratch"):
        await house.put(path, path.encode())
    await house.tree.remove("d/old")
    await house.node.namespace.change(delete_scratch)
    await house.tree.remove("d")
    (item,) = (await house.tree.trash("")).deleted
    if is_erased:
        await house.run("erase_deleted", path="d", deleted_unix_ms=item.deleted_unix_ms)
        assert not (await house.tree.trash("")).deleted
    else:
        answer = await house.tree.restore("d", deleted_ms=item.deleted_unix_ms)
        assert answer.file_count == 1 and "d/scratch" in answer.notes[0]
