"""A failure of a whole group of small files reaches each file, and leaves the queue working."""

import asyncio

from home_nodes import Home

from ralnode.api import LocalError
from ralnode.dag.build import make_leaf
from ralnode.dag.profile import V1_2025
from ralnode.files.write.destination import Destinations


async def test_each_file_of_a_group_fails_if_the_policies_cannot_be_read(tmp_path, monkeypatch):
    error = LocalError("the disk has failed")
    _, block = make_leaf(V1_2025, b"text")

    async def fail(*_):
        raise error

    async with Home(tmp_path).node("attic") as node:

        def write(path):
            return node.writes.write_block(path, block, lambda content, batch: batch.put(path, content))

        with monkeypatch.context() as patch:
            patch.setattr(Destinations, "policies_of", fail)
            assert await asyncio.gather(write("a"), write("b"), return_exceptions=True) == [error, error]
        await write("a")
        assert (await node.tree.stat("a")).size_bytes == len(block.data)
