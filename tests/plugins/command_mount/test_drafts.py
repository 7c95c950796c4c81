"""The node's side of a large file that is written through a mount."""

import asyncio
import os
import stat

import pytest
from home_nodes import Home, whole
from mount_clients import MIB
from waits import until

from ralnode.api import StorageFullError, UnavailableError
from ralnode_command_mount import messages
from ralnode_command_mount.node.drafts import Drafts
from ralnode_command_mount.node.history import History

pytestmark = pytest.mark.slow


async def test_the_pieces_behind_a_refused_one_are_refused_without_each_waiting_for_room(tmp_path, monkeypatch):
    async with Home(tmp_path).node("attic") as node:
        drafts, waits = Drafts(node, History()), []

        async def wait_in_vain(request, *_):
            waits.append(request)
            raise StorageFullError("switch on cellar")

        def stage(draft):
            return drafts.stage(messages.Stage(draft, "film", (5000,)), memoryview(os.urandom(5000)))

        with monkeypatch.context() as patch:
            patch.setattr(node.writes.admission, "with_room", wait_in_vain)
            errors = await asyncio.gather(*(stage(1) for _ in range(3)), return_exceptions=True)
        assert [str(each) for each in errors] == ["switch on cellar"] * 3
        assert len(waits) == 1
        await drafts.abort(messages.Abort(1))
        assert await stage(2)
        await drafts.close(keeps_leaves=False)


async def test_the_leaves_of_a_draft_outlast_a_sync_commit_whose_copies_were_not_confirmed(tmp_path, monkeypatch):
    """Such a commit publishes its blocks under a hidden name, and erases that name when it fails."""
    async with Home(tmp_path).node("attic") as node:
        await node.namespace_db.change(lambda batch: batch._write_settings("film", {"sync": 1, "copies": 1}))
        drafts, data = Drafts(node, History()), os.urandom(2 * MIB)
        drafts.features = messages.FEATURES
        cids = await drafts.stage(messages.Stage(1, "film", (MIB, MIB)), memoryview(data))
        leaves = tuple(messages.StagedLeaf(index, bytes.fromhex(cid), MIB) for index, cid in enumerate(cids))
        commit = messages.Commit(1, "film", messages.Attributes(stat.S_IFREG | 0o644, 1), len(data), leaves=leaves)

        async def lose_the_peer(*_):
            raise UnavailableError("cellar has gone")

        with monkeypatch.context() as patch, pytest.raises(UnavailableError, match="cellar"):
            patch.setattr(node.writes.pusher, "begin_sync", lambda: None)
            patch.setattr(node.writes.sync.acks, "wait", lose_the_peer)
            await drafts.commit(commit, memoryview(b""))
        await until(lambda: not (len(node.engine.table) or node.engine.is_freeing))
        await drafts.commit(commit, memoryview(b""))
        assert await whole(node, "film") == data
