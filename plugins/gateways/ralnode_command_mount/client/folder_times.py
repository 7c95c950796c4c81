"""Stores the modification times of folders whose entries have changed through this mount.

A row for each change would double the cost of creating a file. So the time is kept in memory, and stored once the folder
has been quiet for a moment. A crash can lose such a time, but nothing else.
"""

from __future__ import annotations

import time
from contextlib import suppress
from dataclasses import replace
from typing import Final

from ralnode_command_mount import messages
from ralnode_command_mount.client.connection import NodeConnection
from ralnode_command_mount.client.inodes import Inode, Inodes

QUIET_SECONDS: Final = 5.0


class FolderTimes:
    """The folders of one mount whose modification time is not stored yet."""

    def __init__(self, node: NodeConnection, inodes: Inodes) -> None:
        self._node = node
        self._inodes = inodes
        self._unstored: dict[Inode, float] = {}
        """The monotonic time of each folder's last change."""

    def touch(self, folder: Inode) -> None:
        """Record that an entry of a folder was created, removed or renamed just now."""
        now_ns = time.time_ns()
        folder.entry = folder.entry._replace(
            attributes=replace(folder.entry.attributes, mtime_ns=now_ns), ctime_ns=now_ns
        )
        folder.note_change()
        folder.editable().has_unstored_time = True
        self._unstored[folder] = folder.changed_at

    async def store_older_than(self, seconds: float) -> None:
        """Store the times of the folders that have been quiet for this long."""
        for folder, changed_at in list(self._unstored.items()):
            if time.monotonic() - changed_at < seconds:
                continue
            async with (edits := folder.editable()).lock, self._inodes.paths.shared(folder):
                if edits.has_unstored_time and _may_store(folder):
                    with suppress(OSError):  # the connection has logged the reason
                        await self._node.ask(messages.TouchFolder(folder.path(), folder.entry.attributes.mtime_ns))
                    folder.note_change()
                if self._unstored.get(folder) == changed_at:
                    del self._unstored[folder]
                    edits.has_unstored_time = False


def _may_store(folder: Inode) -> bool:
    """Tell whether a folder still has its name. The kernel may have forgotten it, but no other inode stands for it."""
    if folder.parent is None or folder.is_unlinked:
        return False
    return (folder.parent.children or {}).get(folder.entry.name, folder) is folder
