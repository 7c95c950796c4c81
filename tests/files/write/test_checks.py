"""Every way to write meets the same checks of limits, depth and reserved names, and deep paths of 0.2.0 stay usable."""

import pytest
from pools.home_nodes import Home, add, whole

from ralnode.api import BadNameError, RefusedError

pytestmark = pytest.mark.slow


@pytest.fixture
async def node(tmp_path):
    async with Home(tmp_path).node("attic") as opened:
        yield opened


async def put(node, path, data=b"text"):
    async def pieces():
        yield data

    return await node.tree.put(path, [await node.tree.stage(pieces())])


def nested(folder_count):
    return "/".join("a" * folder_count)


async def test_no_way_of_naming_writes_a_reserved_name(node, tmp_path):
    file, path = await put(node, "docs/file"), ".ralnode keys/zz"
    for attempt in (
        lambda: node.api.name(file.cid, path),
        lambda: put(node, path),
        lambda: node.tree.copy(file, path),
        lambda: node.tree.move("docs/file", path),
        lambda: node.tree.make_folder(path),
        lambda: add(node, tmp_path / "zz", 10, to=".ralnode keys"),
    ):
        with pytest.raises(RefusedError, match="belong to ralnode itself"):
            await attempt()


async def test_no_way_of_naming_nests_folders_too_deep(node, tmp_path):
    file = await put(node, "docs/inner/file")
    docs = await node.tree.stat("docs")
    (tmp_path / "tree/inner").mkdir(parents=True)
    (tmp_path / "tree/inner/file").write_text("text")
    for attempt in (
        lambda: put(node, f"{nested(129)}/file"),
        lambda: node.api.name(file.cid, f"{nested(129)}/file"),
        lambda: node.tree.make_folder(nested(129)),
        lambda: node.tree.copy(docs, nested(128)),
        lambda: node.tree.move("docs", nested(128)),
        lambda: add(node, tmp_path / "tree", to=nested(127)),
    ):
        with pytest.raises(BadNameError, match="more than 128 deep"):
            await attempt()
    await put(node, f"{nested(128)}/file")
    assert await node.folders.cid_of("")


async def test_a_deep_path_that_is_stored_can_be_read_moved_removed_and_restored(node, monkeypatch):
    deep = f"top/{nested(500)}/file"
    with monkeypatch.context() as patch:
        patch.setattr("ralnode.namespace.model.depth.FOLDER_DEPTH_MAX", 1000)
        await put(node, deep)
    await node.tree.rename("top", "new")
    deep = "new" + deep.removeprefix("top")
    await node.tree.move(deep, f"{deep}2")
    await node.tree.remove("new")
    await node.tree.restore("new")
    assert await whole(node, f"{deep}2") == b"text"
    with pytest.raises(BadNameError, match="more than 128 deep"):
        await node.tree.rename("new", "even/deeper")
    await node.tree.move(f"{deep}2", "rescued")
    assert await whole(node, "rescued") == b"text"
