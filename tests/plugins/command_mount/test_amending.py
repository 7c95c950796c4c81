"""The requests of a mount that change only attributes write amendments; see namespace/test_amendments.py."""

import stat

from home_nodes import Home

from ralnode.namespace.model.amendments import origins_of
from ralnode.namespace.retention.mount_history import MountHistory
from ralnode_command_mount import messages
from ralnode_command_mount.node.changes import Changes
from ralnode_command_mount.node.drafts import Drafts


async def test_only_a_request_that_changes_content_counts_as_an_edit(tmp_path):
    async with Home(tmp_path).node("attic") as node:

        def row_at(path):
            return node.namespace.read(lambda txn: txn.table.shown_at(path))

        async def commit(data, base, mtime_ns):
            attributes = messages.Attributes(stat.S_IFREG | 0o644, mtime_ns)
            unused = {"draft": 1, "kept_bytes": 0, "leaves": (), "transient": ()}
            request = messages.Commit(path="d/f", base=base, size_bytes=len(data), attributes=attributes, **unused)
            await Drafts(node, MountHistory()).commit(request, memoryview(data))
            return await row_at("d/f")

        first = await commit(b"old", b"", 1)
        root, private = first.content.root, messages.Attributes(stat.S_IFREG | 0o600, 1)
        await Changes(node, MountHistory()).set_attributes(
            messages.SetAttributes(path="d/f", root=root, attributes=private, transient=())
        )
        await Changes(node, MountHistory()).touch_folder(messages.TouchFolder("d", 5))
        assert origins_of(await row_at("d/f")) == origins_of(await row_at("d")) == {first.id}
        assert origins_of(await commit(b"old", root, 2)) == {first.id}
        assert not origins_of(await commit(b"new", root, 3))
