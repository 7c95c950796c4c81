"""A write whose block has left the store before the commit is refused, and the file that it would replace stays."""

import os

import pytest
from pools.home_nodes import Home, whole
from pools.local_adds import add_path

from ralnode.api import UnavailableError
from ralnode.dag import cid as cids
from ralnode.files.ingest import AddOptions

SIZE_BYTES = 1_300_000

pytestmark = pytest.mark.slow


async def put(node, folder, data):
    async def pieces():
        yield data

    await node.tree.put("docs/file", [await node.tree.stage(pieces())])


async def add_file(node, folder, data):
    (folder / "file").write_bytes(data)
    await node.publish(await add_path(node.ingest, folder / "file", AddOptions(to="docs", replaces=True)))


async def add_folder(node, folder, data):
    (folder / "file").write_bytes(data)
    await node.publish(await add_path(node.ingest, folder, AddOptions(replaces=True)))


@pytest.mark.parametrize("write", [put, add_file, add_folder])
async def test_a_commit_publishes_nothing_if_a_staged_block_has_gone(tmp_path, monkeypatch, write):
    (folder := tmp_path / "docs").mkdir()
    async with Home(tmp_path).node("attic") as node:
        old, keep = os.urandom(SIZE_BYTES), node.store.keep
        await write(node, folder, old)
        for codec in (cids.RAW, cids.DAG_PB):  # a leaf, and the block that lists the leaves

            async def lose_a_block_and_keep(keys, codec=codec):
                lost = [key for key in keys if cids.codec_of(key) == codec][:1]
                await node.store.release(lost)  # a staged block cannot be deleted
                await node.store.delete(lost)
                return await keep(keys)

            with monkeypatch.context() as patch:
                patch.setattr(node.store, "keep", lose_a_block_and_keep)
                with pytest.raises(UnavailableError, match=r"have gone while it was added\. Nothing was published"):
                    await write(node, folder, new := os.urandom(SIZE_BYTES))
            assert await whole(node, "docs/file") == old
        await write(node, folder, new)
        assert await whole(node, "docs/file") == new
