"""The handlers for open files. `close` and `fsync` return when the node has committed, or with its error.

All handles of an inode share its edits, so programs on one mount see each other's writes at once.
"""

from __future__ import annotations

import errno
import logging
import os
import stat
import time
from collections.abc import Coroutine
from typing import Any, Final

from ralnode_command_mount.client.editor import Editor
from ralnode_command_mount.client.inodes import CACHE_SECONDS, Inode, Inodes, refusal
from ralnode_command_mount.client.names import NameHandlers
from ralnode_command_mount.client.presentation import Presentation
from ralnode_command_mount.client.reader import ContentReader
from ralnode_command_mount.fuse import abi
from ralnode_command_mount.fuse.abi import Request
from ralnode_command_mount.fuse.session import Answer
from ralnode_command_mount.messages import Attributes

_READING, _WRITING = 0, 1
"""The only two handles. A handle needs no state of its own."""
_RETRY_SECONDS: Final = 2.0
"""The time within which the kernel repeats an open that was refused as stale."""
log = logging.getLogger("ralnode.mount")


class FileHandlers:
    """The handlers for regular files. The kernel has checked permissions."""

    def __init__(
        self, inodes: Inodes, editor: Editor, reader: ContentReader, names: NameHandlers, presentation: Presentation
    ) -> None:
        self.open_inodes: set[Inode] = set()
        self._inodes = inodes
        self._editor = editor
        self._reader = reader
        self._names = names
        self._presentation = presentation
        self._refused_at: dict[tuple[int, str], float] = {}
        """The monotonic time at which an open was refused as stale, by the thread that will repeat it and the path."""

    def create(self, request: Request, flags: int, mode: int, name: bytes) -> bytes:
        """Create a file in memory. Its first `close` or `fsync` commits it."""
        attributes = Attributes(stat.S_IFREG | stat.S_IMODE(mode), time.time_ns())
        inode = self._names.add_new(*self._names.new_entry(request, name, attributes))
        self._editor.content(inode)
        return self._presentation.entry_out(inode) + self._opened(inode, _WRITING)

    async def open(self, request: Request, flags: int) -> bytes:
        inode, is_writing = self._inodes[request.inode_id], flags & (os.O_ACCMODE | os.O_TRUNC) != os.O_RDONLY
        if is_writing and inode.time_ms:
            raise refusal(errno.EROFS)
        await self._check_is_current(inode, request.pid)
        if is_writing:
            async with (edits := inode.editable()).lock:
                edits.transient = ()  # the version from before this open stays in the history
                if flags & os.O_TRUNC:
                    was_unchanged = edits.content is None
                    await self._editor.truncate(inode, 0)
                    self._editor.content(inode).is_only_emptied = was_unchanged
        return self._opened(inode, _WRITING if is_writing else _READING)

    async def _check_is_current(self, inode: Inode, pid: int) -> None:
        """Raise ESTALE if the pool has another version by now. The kernel then looks the name up and opens that, unseen
        by the program. It tries only once more, so the second open is not checked.
        """
        now, key = time.monotonic(), (pid, inode.path())
        if inode.parent is None or inode.is_unlinked or now - self._refused_at.pop(key, float("-inf")) < _RETRY_SECONDS:
            return
        has_old_name = inode.edits is not None and now - inode.edits.conflict_at < 2 * CACHE_SECONDS
        if has_old_name or not inode.is_current or await self._names.find(inode.parent, inode.entry.name) is not inode:
            self._refused_at = {each: at for each, at in self._refused_at.items() if now - at < _RETRY_SECONDS}
            self._refused_at[key] = time.monotonic()
            raise refusal(errno.ESTALE)

    def _opened(self, inode: Inode, handle: int) -> bytes:
        inode.editable().open_count += 1
        self.open_inodes.add(inode)
        return abi.OPEN_OUT.pack(handle, abi.KEEP_CACHE | (abi.NO_FLUSH if handle == _READING else 0))

    def read(self, request: Request, offset: int, size_bytes: int) -> Answer | Coroutine[Any, Any, Answer]:
        """Answer without a task if the range was fetched ahead, as most of a sequential reader's are."""
        inode = self._inodes[request.inode_id]
        data = None if inode.has_local_changes else self._reader.read_fetched(inode.entry.root, offset, size_bytes)
        return self._read(inode, offset, size_bytes) if data is None else [data]

    async def _read(self, inode: Inode, offset: int, size_bytes: int) -> Answer:
        if inode.edits is not None and inode.has_local_changes:
            async with inode.edits.lock:
                if inode.edits.content is not None:
                    return await inode.edits.content.read(offset, size_bytes)
        return await self._reader.read(inode.entry.root, inode.entry.size_bytes, offset, size_bytes)

    async def write(self, request: Request, offset: int, data: bytes) -> bytes:
        inode = self._inodes[request.inode_id]
        await self._editor.limit_memory()
        async with inode.editable().lock:
            await self._editor.write(inode, offset, data)
        return abi.SIZE_OUT.pack(len(data))

    def fallocate(self, _request: Request, _offset: int, _size_bytes: int, _mode: int) -> None:
        """Refuse, since no space can be set aside: every change of a file takes new blocks."""
        raise refusal(errno.EOPNOTSUPP)

    async def flush(self, request: Request, handle: int) -> None:
        """Commit at `close`. A shell closes a duplicate before it writes, so a mere O_TRUNC waits for the last close."""
        inode = self._inodes[request.inode_id]
        if handle == _WRITING:
            async with (edits := inode.editable()).lock:
                if edits.content is not None and not edits.content.is_only_emptied:
                    await self._editor.commit(inode)
                    if edits.open_count > 1:  # this is a finished save, which the other programs must not thin out
                        edits.transient = ()

    async def fsync(self, request: Request) -> None:
        inode = self._inodes[request.inode_id]
        async with inode.editable().lock:
            await self._editor.commit(inode)

    def release(self, request: Request, handle: int) -> Coroutine[Any, Any, None]:
        """End a handle. The inode is looked up at once, since the kernel may forget it before the answer."""
        return self._release(self._inodes[request.inode_id], handle)

    async def _release(self, inode: Inode, handle: int) -> None:
        async with (edits := inode.editable()).lock:
            content = edits.content
            if content is not None and content.error is None and (handle == _WRITING or edits.open_count == 1):
                try:
                    await self._editor.commit(inode)
                except OSError as error:  # no program hears of this
                    log.error("the last changes to %s were not stored: %s", inode.path(), error.strerror)
            edits.open_count -= 1
            if not edits.open_count:
                self.open_inodes.discard(inode)
                await self._editor.discard(inode)
