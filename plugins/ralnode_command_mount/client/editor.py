"""`Editor` applies a mount's changes of content and attributes to inodes, and commits them. The handlers call it with the
inode's lock held, unless a method says otherwise.
"""

from __future__ import annotations

import asyncio
import errno
import logging
import time
from contextlib import suppress
from dataclasses import replace
from typing import Final

from ralnode_command_mount import messages
from ralnode_command_mount.client.connection import NodeConnection
from ralnode_command_mount.client.content import EditedContent
from ralnode_command_mount.client.inodes import Inode, Inodes, is_same_version, refusal
from ralnode_command_mount.client.reader import ContentReader
from ralnode_command_mount.messages import FILE_BYTES_MAX, Attributes, Written

COMMIT_SECONDS: Final = 30.0
"""The longest that changes to an open file stay uncommitted."""
BRIEF_SECONDS: Final = 60.0
"""The time for which the version of a closed file counts as just written."""
_TRANSIENT_SECONDS_MAX: Final = 3600.0
"""A file that stays open leaves one version in the history for each period of this length."""
_HELD_LEAVES_MAX: Final = 64
"""The most leaves of all files that are held in memory. Writes wait beyond that."""
log = logging.getLogger("ralnode.mount")


class Editor:
    """The uncommitted changes of one mount."""

    def __init__(self, node: NodeConnection, inodes: Inodes, reader: ContentReader) -> None:
        self._node = node
        self._inodes = inodes
        self._reader = reader
        self._edited: dict[Inode, float] = {}
        """The inodes with uncommitted content, and the monotonic time of their first such change."""

    def content(self, inode: Inode) -> EditedContent:
        """Return an inode's uncommitted content, and begin it if there is none. Raise the error that has ended it."""
        edits = inode.editable()
        if edits.content is None:
            base = inode.entry
            edits.content = EditedContent(self._node, self._reader, base.root, base.size_bytes, base.attributes)
            self._edited[inode] = time.monotonic()
        edits.content.check()
        return edits.content

    async def write(self, inode: Inode, offset: int, data: bytes) -> None:
        """Write a range of a file."""
        if offset + len(data) > FILE_BYTES_MAX:
            raise refusal(errno.EFBIG)
        content = self.content(inode)
        try:
            await content.write(offset, data, inode.path())
        finally:
            self._note_content_change(inode, content)

    async def truncate(self, inode: Inode, size_bytes: int) -> None:
        """Set the size of a file."""
        if size_bytes > FILE_BYTES_MAX:
            raise refusal(errno.EFBIG)
        content = self.content(inode)
        await content.truncate(size_bytes)
        self._note_content_change(inode, content)

    def _note_content_change(self, inode: Inode, content: EditedContent) -> None:
        now_ns = time.time_ns()
        attributes = replace(inode.entry.attributes, mtime_ns=now_ns)
        inode.entry = inode.entry._replace(attributes=attributes, size_bytes=content.size_bytes, ctime_ns=now_ns)
        inode.note_change()

    async def limit_memory(self) -> None:
        """Wait until all files together hold few enough leaves in memory. Call this without any inode's lock."""
        while True:
            held = {inode: content.held_leaf_count for inode in self._edited if (content := inode.editable().content)}
            if sum(held.values()) <= _HELD_LEAVES_MAX:
                return
            inode = max(held, key=held.__getitem__)
            async with (edits := inode.editable()).lock:
                if edits.content is not None:
                    with suppress(OSError):  # that file's next call reports it
                        await edits.content.release_memory(inode.path())

    async def set_attributes(self, inode: Inode, attributes: Attributes) -> None:
        """Replace an inode's attributes. They are stored at once, or with its content if that is uncommitted."""
        edits = inode.editable()
        if edits.content is not None:
            edits.content.check()
            edits.content.is_only_emptied = False
        elif not inode.is_unlinked and inode.parent is not None:
            async with self._inodes.paths:
                request = messages.SetAttributes(
                    inode.path(), inode.entry.root, attributes, self.transient(inode), inode.entry.attributes
                )
                self.note_written(inode, Written.from_wire((await self._node.ask(request)).value))
            edits.has_unstored_time = False
        inode.entry = inode.entry._replace(attributes=attributes, ctime_ns=time.time_ns())
        inode.note_change()

    def transient(self, inode: Inode) -> tuple[str, ...]:
        """Return the versions of a file that its next change may thin out."""
        edits = inode.editable()
        seconds_max = _TRANSIENT_SECONDS_MAX if edits.open_count else BRIEF_SECONDS
        if time.monotonic() - edits.transient_since > seconds_max:
            edits.transient = ()
        return edits.transient

    def note_written(self, inode: Inode, written: Written) -> None:
        """Remember which versions a change has left transient."""
        edits = inode.editable()
        if not edits.transient:
            edits.transient_since = time.monotonic()
        edits.transient = written.transient

    async def commit(self, inode: Inode) -> None:
        """Store an inode's uncommitted content, unless it is unlinked. Raise OSError if that fails, now or earlier."""
        edits = inode.editable()
        if (content := edits.content) is None:
            return
        if inode.is_unlinked:
            content.check()
            return
        try:
            data = await content.prepare_commit(inode.path())
            async with self._inodes.paths:
                written = await content.commit(inode.path(), data, inode.entry.attributes, self.transient(inode))
        except OSError:
            self._inodes.supersede(inode)  # the kernel's pages have what the pool lacks
            raise
        finally:
            self._edited.pop(inode, None)
            inode.note_change()
        if inode.parent is not None and written.entry.name != inode.entry.name:
            log.warning("%s was changed elsewhere meanwhile. This edit is kept as %s", inode.path(), written.entry.name)
            self._inodes.move(inode, inode.parent, written.entry.name)
            edits.conflict_at = time.monotonic()
        edits.content = None
        inode.entry = inode.entry._replace(root=written.entry.root)
        self.note_written(inode, written)

    async def commit_without_close(self, inode: Inode) -> None:
        """Commit a change that was made by name, after which no `close` may follow."""
        try:
            await self.commit(inode)
        finally:
            if not inode.editable().open_count:
                await self.discard(inode)

    async def discard(self, inode: Inode) -> None:
        """Drop whatever an inode has not committed, once no program can use it."""
        edits = inode.editable()
        content, edits.content = edits.content, None
        self._edited.pop(inode, None)
        if content is not None:
            self._inodes.supersede(inode)
            with suppress(OSError):  # the node ends the draft with the connection
                await content.abort()

    def note_renamed(self, inode: Inode, written: Written) -> None:
        """Take over the result of a rename, which may have moved a newer version than the inode's."""
        if not is_same_version(inode.entry, written.entry):
            self._inodes.supersede(inode)
        self.note_written(inode, written)

    async def commit_older_than(self, seconds: float) -> list[str]:
        """Commit the files that have had changes for this long, taking their locks. Return the paths that failed."""
        due = [inode for inode, since in self._edited.items() if time.monotonic() - since >= seconds]
        failed: list[str] = []

        async def commit(inode: Inode) -> None:
            async with inode.editable().lock:
                try:
                    await self.commit(inode)
                except OSError:
                    failed.append(inode.path())

        await asyncio.gather(*map(commit, due))
        return failed
