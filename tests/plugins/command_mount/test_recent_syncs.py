"""A node defers a mount's deletion only if it knows that the file was not synced lately, and then sends it unasked.

tests/cluster/test_deferred_deletions.py looks at the disks behind real mounts.
"""

import asyncio
import stat
from unittest.mock import AsyncMock

import pytest
from pools.home_nodes import Home
from pools.spawned_pool import Pool
from releases.mount_protocol import GREETED_FEATURES
from waits import LIMIT_SECONDS, NEVER_SECONDS

from ralnode.files.push import pusher
from ralnode.namespace.service import flush_gate
from ralnode_command_mount import messages
from ralnode_command_mount.client.connection import NodeConnection
from ralnode_command_mount.node import recent_syncs
from ralnode_command_mount.node.server import MountServer

pytestmark = pytest.mark.slow


class Scene:
    """A node with the files `a`, `b` and `c`, and a mount that knows none of their roots when it deletes them."""

    def __init__(self, node, path):
        self.node, self.server, self.roots = node, MountServer(node, path), {}
        self.mount = NodeConnection(lambda: path, messages.Hello("", is_read_only=False))

    async def write(self, name):
        commit = messages.Commit(1, name, messages.Attributes(stat.S_IFREG | 0o644, 0), 1)
        self.roots[name] = messages.Written.from_wire((await self.mount.ask(commit, [name.encode()])).value).entry.root

    async def is_deferred(self, name):
        await self.mount.ask(messages.Remove(name, is_folder=False))
        return self.node.namespace_db.gate.has_deferred


@pytest.fixture
async def scene(monkeypatch):
    monkeypatch.setattr(recent_syncs, "RECENT_SECONDS", NEVER_SECONDS)
    for module in (flush_gate, pusher):
        monkeypatch.setattr(module, "FLUSH_SECONDS", NEVER_SECONDS)
    with Pool() as pool:
        folder = pool.machine("attic").folder
        async with Home(folder).node("data", "400 MB") as node:
            made = Scene(node, folder / "s.fs")
            await made.server.listen()
            for name in "abc":
                await made.write(name)
            yield made
            made.mount.close()
            await made.server.close()


async def test_a_sync_counts_for_its_content_and_for_later_versions_while_it_is_recent(scene, monkeypatch):
    await scene.mount.flush(scene.roots["a"])
    await scene.write("d")
    assert [await scene.is_deferred(name) for name in "acd"] == [False, True, False]
    await scene.mount.flush(scene.roots["b"])
    monkeypatch.setattr(recent_syncs, "RECENT_SECONDS", 0)
    assert await scene.is_deferred("b")


@pytest.mark.parametrize("cause", ["reconnection", "sync of an unknown file", "too many syncs", "old mount"])
async def test_a_deletion_waits_if_the_node_cannot_tell_what_was_synced(scene, monkeypatch, cause):
    if cause == "reconnection":
        scene.mount._link.transport.abort()
    elif cause == "sync of an unknown file":
        await scene.mount.ask(messages.Flush())
    elif cause == "too many syncs":
        for name in "a" + "b" * recent_syncs._SYNCS_MAX:
            await scene.mount.flush(scene.roots[name])
    else:
        monkeypatch.setattr(messages, "FEATURES", tuple(GREETED_FEATURES))
        scene.mount.close()
        scene.mount = NodeConnection(lambda: scene.server._path, messages.Hello("", is_read_only=False))
    assert not await scene.is_deferred("a")


async def test_a_deferred_deletion_is_written_and_pushed_unasked(scene, monkeypatch):
    pushed = asyncio.Event()
    monkeypatch.setattr(scene.node.pusher, "push_names_to_second_machine", AsyncMock(side_effect=pushed.set))
    monkeypatch.setattr(pusher, "FLUSH_SECONDS", 0.01)
    for name in "ab":
        await scene.is_deferred(name)
        await asyncio.wait_for(pushed.wait(), LIMIT_SECONDS)
        assert not scene.node.namespace_db.gate.has_deferred
        pushed.clear()


async def test_fsync_after_a_deletion_waits_for_a_node_that_is_away_and_has_it_push(scene, monkeypatch):
    await scene.is_deferred("a")
    await scene.node.namespace.flush()  # like a restart, this leaves the node with nothing to push
    monkeypatch.setattr(scene.node.pusher, "push_names_to_second_machine", push := AsyncMock())
    scene.mount._link.transport.abort()
    await scene.mount.flush()
    push.assert_awaited_once()
