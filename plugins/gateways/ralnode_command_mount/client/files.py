"""The handlers for open files. `close` and `fsync` return when the node has committed, or with its error.

All handles of an inode share its edits, so programs on one mount see each other's writes at once.
"""

from __future__ import annotations

import asyncio
import errno
import os
import stat
import time
from collections.abc import Awaitable, Callable, Collection, Coroutine
from contextlib import nullcontext
from functools import partial
from typing import Any, Final, TypeVar

from ralnode_command_mount.client.connection import NodeAwayError
from ralnode_command_mount.client.content import Target, leaf_count
from ralnode_command_mount.client.editor import Editor
from ralnode_command_mount.client.inodes import CACHE_SECONDS, Inode, Inodes, Save, refusal
from ralnode_command_mount.client.names import NameHandlers
from ralnode_command_mount.client.presentation import Presentation
from ralnode_command_mount.client.reader import ContentReader
from ralnode_command_mount.client.reports import Reports
from ralnode_command_mount.fuse import abi, callers
from ralnode_command_mount.fuse.abi import Request
from ralnode_command_mount.fuse.session import Answer, Session
from ralnode_command_mount.messages import LEAF_BYTES, MISSING_ROOT, Attributes, Locate

T = TypeVar("T")
_READING, _WRITING = 0, 1
"""The only two handles. A handle needs no state of its own."""
_RETRY_SECONDS: Final = 2.0
"""The time within which the kernel repeats an open that was refused as stale."""
_DROP_SECONDS_MAX: Final = 1.0
"""The longest that a refused write waits for its pages to be dropped. The kernel may lock the last one until the answer."""
_WRITE_ATTEMPTS: Final = 3
"""A write waits this many times as long as other requests for a node that is away. Few programs repeat a failed write."""


class FileHandlers:
    """The handlers for regular files. The kernel has checked permissions."""

    def __init__(
        self,
        inodes: Inodes,
        editor: Editor,
        reader: ContentReader,
        names: NameHandlers,
        presentation: Presentation,
        reports: Reports,
        session: Session,
    ) -> None:
        self.is_stopping = False
        self.open_inodes: set[Inode] = set()
        self._inodes = inodes
        self._editor = editor
        self._reader = reader
        self._names = names
        self._reports = reports
        self._session = session
        self._presentation = presentation
        self._refused_at: dict[tuple[int, str], float] = {}
        """The monotonic time at which an open was refused as stale, by the thread that will repeat it and the path."""

    async def create(self, request: Request, flags: int, mode: int, name: bytes) -> bytes:
        """Create a file in memory. Its first `close` or `fsync` commits it."""
        attributes = Attributes(stat.S_IFREG | stat.S_IMODE(mode), time.time_ns())
        parent, entry = await self._names.new_entry(request, name, attributes)
        content = await self._editor.reserve(entry, Target(parent.path(entry.name)))
        inode = self._names.add_new(parent, entry)
        inode.editable().creator_id = request.pid or None  # all callers in another namespace have the id 0
        self._editor.attach(inode, content)
        await self._editor.anchors.add(inode)
        return self._presentation.entry_out(inode) + self._opened(inode, _WRITING)

    async def open(self, request: Request, flags: int) -> bytes:
        inode, is_writing = self._inodes[request.inode_id], flags & (os.O_ACCMODE | os.O_TRUNC) != os.O_RDONLY
        if is_writing and inode.is_in_snapshots:
            raise refusal(errno.EROFS)
        async with self._editor.anchors.opening(inode) if is_writing else nullcontext():
            return await self._open(inode, flags, request.pid, is_writing=is_writing)

    async def _open(self, inode: Inode, flags: int, pid: int, *, is_writing: bool) -> bytes:
        # The marks are read first. Once a mark is gone, the version that its mount has stored is here too.
        is_interrupted = is_writing and await self._editor.guard.is_interrupted(inode)
        await self.check_is_current(inode, pid)
        if inode.entry.root == MISSING_ROOT:
            raise refusal(errno.EIO)
        if is_writing:
            async with (edits := inode.editable()).lock:
                edits.is_interrupted = is_interrupted
                edits.transient = ()  # a new save begins
                await self._inodes.unshare_number(inode)
                if flags & os.O_TRUNC:
                    await self._editor.empty(inode)
        return self._opened(inode, _WRITING if is_writing else _READING)

    async def check_is_current(self, inode: Inode, pid: int) -> None:
        """Raise ESTALE if the pool has another version by now. The kernel then looks the name up and opens that, unseen
        by the program. It tries only once more, so the second open is not checked.
        """
        now, key = time.monotonic(), (pid, inode.path())
        if inode.parent is None or inode.is_unlinked or now - self._refused_at.pop(key, float("-inf")) < _RETRY_SECONDS:
            return
        has_old_name = inode.edits is not None and now - inode.edits.conflict_at < 2 * CACHE_SECONDS
        current = await self._names.find(inode.parent, inode.entry.name)
        if has_old_name or current is not inode:
            await self._follow(inode, current)
            self._refused_at = {each: at for each, at in self._refused_at.items() if now - at < _RETRY_SECONDS}
            self._refused_at[key] = time.monotonic()
            raise refusal(errno.ESTALE)

    async def _follow(self, outdated: Inode, current: Inode | None) -> None:
        """Give an unused inode the current version. The kernel looks no name up when it reopens an O_PATH descriptor."""
        if current is None or not current.entry.root or current.has_local_changes:
            return
        if not (outdated.has_local_changes or outdated in self.open_inodes):
            outdated.entry = current.entry
            await self._session.drop_pages(outdated.id)

    def list_in_use(self) -> list[Locate]:
        """List the files that programs have open for writing."""
        inodes = [each for each in self.open_inodes if each.editable().writer_count and not each.is_unlinked]
        return [Locate(each.path(), self._editor.anchors.of(each)) for each in inodes]

    def _opened(self, inode: Inode, handle: int) -> bytes:
        (edits := inode.editable()).open_count += 1
        if handle == _WRITING:
            if not edits.writer_count and (anchor := self._editor.anchors.of(inode)):
                edits.opened_mark = anchor.mark
            edits.writer_count += 1
            edits.save = Save.OPEN
        self.open_inodes.add(inode)
        return abi.OPEN_OUT.pack(handle, abi.KEEP_CACHE | (abi.NO_FLUSH if handle == _READING else 0))

    def read(self, request: Request, offset: int, size_bytes: int) -> Answer | Coroutine[Any, Any, Answer]:
        """Answer without a task if the range was fetched ahead, as most of a sequential reader's are."""
        (inode := self._inodes[request.inode_id]).editable().check()
        data = None if inode.has_local_changes else self._reader.read_fetched(inode.entry.root, offset, size_bytes)
        return self._read(inode, offset, size_bytes) if data is None else [data]

    async def _read(self, inode: Inode, offset: int, size_bytes: int) -> Answer:
        if inode.edits is not None and inode.has_local_changes:
            async with inode.edits.lock:
                inode.edits.check()
                if inode.edits.content is not None:
                    return await inode.edits.content.read(offset, size_bytes)
        return await self._reader.read(inode.entry.root, inode.entry.size_bytes, offset, size_bytes)

    async def write(self, request: Request, offset: int, flags: int, data: bytes) -> bytes:
        inode = self._inodes[request.inode_id]
        if flags & abi.WRITE_FROM_CACHE:
            await asyncio.shield(self._write_mapped_pages(inode, offset, data))
            return abi.SIZE_OUT.pack(len(data))
        try:
            await self._write(inode, offset, data)
        except BaseException:  # the kernel has copied the refused bytes into its cached pages already
            dropping = self._session.drop_pages(inode.id, offset, len(data))
            if offset < inode.entry.size_bytes:
                await asyncio.wait([dropping], timeout=_DROP_SECONDS_MAX)
            raise
        return abi.SIZE_OUT.pack(len(data))

    async def _write_mapped_pages(self, inode: Inode, offset: int, data: bytes) -> None:
        """Write pages that a program has changed through a memory map. It may never hear of an error, so that is reported."""
        try:
            await self._write(inode, offset, data)
        except OSError as error:
            self._reports.note_loss(inode.path(), f"changes through a memory map were refused ({error.strerror})")
            raise

    async def _write(self, inode: Inode, offset: int, data: bytes) -> None:
        await self._change(inode, partial(self._editor.write, inode, offset, data))

    async def _change(self, inode: Inode, change: Callable[[], Awaitable[T]]) -> T:
        """Change a file's content under its lock, and try again while the node is away."""
        attempts_left = _WRITE_ATTEMPTS
        while True:
            try:
                await self._editor.limit_memory(inode)
                async with inode.editable().lock:
                    return await change()
            except NodeAwayError:
                attempts_left -= 1
                if self.is_stopping or not attempts_left:
                    raise

    async def copy_file_range(
        self, request: Request, source_offset: int, target_id: int, offset: int, size_bytes: int
    ) -> bytes:
        """Copy by reference. After EOPNOTSUPP, the kernel reads and writes this range itself, unseen by the program."""
        source, target = self._inodes[request.inode_id], self._inodes[target_id]
        source.editable().check()
        if source.has_local_changes:
            raise refusal(errno.EOPNOTSUPP)
        copy = partial(self._editor.copy, target, source.entry, source_offset, offset, size_bytes)
        return abi.SIZE_OUT.pack(await self._change(target, copy))

    async def fallocate(self, request: Request, offset: int, size_bytes: int, mode: int) -> None:
        """Allocate a range or punch a hole. Allocating must be supported, because glibc would otherwise silently fill the
        range with zeros.
        """
        inode = self._inodes[request.inode_id]
        if mode == abi.ALLOCATE:
            await self._change(inode, partial(self._editor.allocate, inode, offset, size_bytes))
        elif mode == abi.PUNCH_HOLE:
            await self._editor.limit_memory(inode)
            async with inode.editable().lock:
                await self._editor.punch(inode, offset, size_bytes)
        else:
            raise refusal(errno.EOPNOTSUPP)

    async def lseek(self, request: Request, offset: int, whence: int) -> bytes:
        """Find the next hole or the next data. A hole consists of whole leaves, and the end of the file counts as one."""
        inode, wants_hole = self._inodes[request.inode_id], whence == os.SEEK_HOLE
        holes = await self._holes(inode)
        if holes and inode.editable().writer_count:  # a hole may have been filled through a memory map
            await self._session.drop_pages(inode.id)
            holes = await self._holes(inode)
        size_bytes = inode.entry.size_bytes
        indexes = range(offset // LEAF_BYTES, leaf_count(size_bytes))
        found = next((index * LEAF_BYTES for index in indexes if (index in holes) == wants_hole), size_bytes)
        if offset >= size_bytes or (found == size_bytes and not wants_hole):
            raise refusal(errno.ENXIO)
        return abi.LSEEK_OUT.pack(max(offset, found))

    async def _holes(self, inode: Inode) -> Collection[int]:
        async with (edits := inode.editable()).lock:
            edits.check()
            return await self._editor.holes(inode)

    async def flush(self, request: Request, handle: int) -> None:
        """Commit at `close`. A shell closes a duplicate before it writes, so a mere O_TRUNC waits for the last close."""
        inode = self._inodes[request.inode_id]
        if handle == _WRITING:
            is_abandoned = self._presentation.is_for_smb and self._is_abandoning(request)
            async with (edits := inode.editable()).lock:
                if is_abandoned:
                    edits.save = Save.ABANDONED
                elif edits.writer_count == 1:
                    edits.save = Save.CLOSED
                if not self._editor.waits_for_last_close(inode):
                    await self._editor.commit(inode)
                    if edits.open_count > 1:  # this is a finished save, which the other programs must not thin out
                        edits.transient = ()

    def _is_abandoning(self, request: Request) -> bool:
        """Tell whether a `close` comes from the end of an SMB session, and not from its client.

        Samba serves a client as the share's user, but cleans up after one as root.
        """
        is_cleanup = request.uid == 0 and self._presentation.uid != 0 and callers.is_samba(request.pid)
        return is_cleanup or callers.is_killed(request.pid)

    async def fsync(self, request: Request) -> None:
        inode = self._inodes[request.inode_id]
        async with inode.editable().lock:
            self._editor.guard.check(inode)
            await self._editor.commit(inode)
        await self._names.node.flush(inode.entry.root)
        inode.editable().is_listed_by_creator = False

    def release(self, request: Request, handle: int) -> Coroutine[Any, Any, None]:
        """End a handle. The inode is looked up at once, since the kernel may forget it before the answer."""
        return self._release(self._inodes[request.inode_id], handle)

    async def _release(self, inode: Inode, handle: int) -> None:
        async with (edits := inode.editable()).lock:
            if handle == _WRITING and edits.writer_count == 1 and edits.save is Save.OPEN:
                edits.save = Save.CLOSED  # at its `close`, another handle was not released yet
            if handle == _WRITING or edits.open_count == 1:
                await self._editor.finish(inode)
            edits.open_count -= 1
            edits.writer_count -= handle == _WRITING
            self._editor.anchors.drop_if_unused(inode)
            if not edits.open_count:
                self.open_inodes.discard(inode)
