"""An aborted write leaves no replica behind, whatever happens to its blocks meanwhile."""

import os

import pytest
from pools.home_nodes import Home, add
from waits import until

from ralnode.api import Held
from ralnode.dag import cid
from ralnode.dag.build import make_leaf
from ralnode.dag.profile import V1_2025
from ralnode.namespace.write.add_rules import AddTarget

pytestmark = pytest.mark.slow


async def test_a_spilled_block_is_freed_although_its_part_is_erased_while_the_abort_protects_it(tmp_path, monkeypatch):
    async with Home(tmp_path).node("attic") as node:
        block = make_leaf(V1_2025, os.urandom(5000))[1]
        keys, keep = cid.short_keys([block.key]), node.storage.keep
        transaction = await node.writes.begin(AddTarget("film"))
        await transaction.put([block])
        await transaction.flush()
        await node.writes.spiller.publish(node.writes.spiller.spills[transaction.id])
        await until(lambda: node.engine.table.has(keys).all())

        async def keep_slowly(*arguments):
            await until(lambda: not (node.engine.table.has(keys).any() or node.engine.is_freeing))
            return await keep(*arguments)

        monkeypatch.setattr(type(node.storage), "keep", lambda _self, *arguments: keep_slowly(*arguments))
        await transaction.abort()
        assert await node.storage.held([block.key]) != [Held.COPY]


async def test_a_write_that_fails_at_its_commit_frees_its_replicas_once_all_files_are_listed(tmp_path, monkeypatch):
    monkeypatch.setattr("ralnode.files.write.write_path._MAINTENANCE_SECONDS", 0.1)
    async with Home(tmp_path).node("lone") as node:
        await add(node, tmp_path / "letter", 1000)
        (letter,), block = await node.storage.copies(), make_leaf(V1_2025, os.urandom(5000))[1]
        with monkeypatch.context() as patch:
            patch.setattr(node.engine, "is_listed", lambda: False)  # as while a peer's new file is being listed
            await node.storage.put([block])  # a commit makes replicas before a quota refuses its row
            await node.writes.committer.discard(cid.short_keys([block.key]))
            assert await node.storage.held([block.key]) == [Held.COPY]
        await until(lambda: node.storage.held([block.key]), equals=[Held.CACHED])
        assert list(await node.storage.copies()) == [letter]
