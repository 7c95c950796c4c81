"""Deleted empty folders leave the trash together with the files that are erased."""

import pytest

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
