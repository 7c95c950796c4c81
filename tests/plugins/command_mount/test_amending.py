"""The requests of a mount that change only attributes write amendments; see namespace/test_amendments.py."""

import stat

import pytest
from pools.home_nodes import Home

from ralnode.namespace.model.amendments import origins_of
from ralnode.namespace.retention.mount_history import MountHistory
from ralnode_command_mount import messages
from ralnode_command_mount.node.changes import Changes
from ralnode_command_mount.node.drafts import Drafts

pytestmark = pytest.mark.slow


@pytest.fixture
async def node(tmp_path):
    async with Home(tmp_path).node("attic") as node:
        yield node


def row_at(node, path):
    return node.namespace.read(lambda txn: txn.table.shown_at(path))


async def commit(node, data, *, draft, base=b"", mtime_ns=1):
    attributes = messages.Attributes(stat.S_IFREG | 0o644, mtime_ns)
    unused = {"kept_bytes": 0, "leaves": (), "transient": ()}
    request = messages.Commit(draft=draft, path="d/f", base=base, size_bytes=len(data), attributes=attributes, **unused)
    await Drafts(node, MountHistory()).commit(request, memoryview(data))
    return await row_at(node, "d/f")


async def test_a_request_that_changes_only_attributes_writes_an_amendment(node):
    first = await commit(node, b"old", draft=1)
    private = messages.Attributes(stat.S_IFREG | 0o600, 1)
    changes = Changes(node, MountHistory())
    await changes.set_attributes(
        messages.SetAttributes(path="d/f", root=first.content.root, attributes=private, transient=())
    )
    await changes.touch_folder(messages.TouchFolder("d", 5))
    assert origins_of(await row_at(node, "d/f")) == origins_of(await row_at(node, "d")) == {first.id}


@pytest.mark.parametrize("mtime_ns", [1, 2], ids=["equal date", "new date"])
async def test_written_bytes_are_a_save_of_their_own_although_the_file_has_them(node, mtime_ns):
    first = await commit(node, b"same", draft=1)
    second = await commit(node, b"same", draft=2, base=first.content.root, mtime_ns=mtime_ns)
    assert second.id != first.id
    assert not origins_of(second)


async def test_a_repeated_commit_makes_no_second_version(node):
    first = await commit(node, b"same", draft=1)
    assert await commit(node, b"same", draft=1) == first
