"""Answers the requests of a mount that only read. Paths are those of the pool; server.py has confined them."""

from __future__ import annotations

import asyncio
import errno
import hashlib
from contextlib import suppress
from functools import partial
from typing import Any, Final

from ralnode.api.files import atomic_write
from ralnode.api.paths import check_path
from ralnode.files.tree.access import check_not_hidden
from ralnode.internal.extension import NodeAccess
from ralnode.namespace.model.encodings import HIDDEN
from ralnode.namespace.model.rows import Kind, folders_above, split
from ralnode.namespace.query import by_path
from ralnode.namespace.query.queries import DirEntry, ReadTransaction
from ralnode.util.folders import joined
from ralnode_command_mount import messages
from ralnode_command_mount.node.attributes import entry_of_row
from ralnode_command_mount.node.ranges import Ranges
from ralnode_command_mount.node.snapshots import Snapshots
from ralnode_command_mount.spellings import find_spellings, fold

_MARKERS: Final = "mounted"
"""The folder of the markers in the data folder. A marker's name is the SHA-256 of a path in the pool."""


class MountedFolder:
    """The folder of the pool that one mount shows.

    A folder that does not exist yet may look empty, but one that has gone must not, because a program that mirrors an
    empty folder deletes its own copies. The history forgets a folder sooner or later, so the node also keeps an empty
    marker file for each folder that has existed while it was mounted.
    """

    def __init__(self, node: NodeAccess, path: str, *, is_read_only: bool) -> None:
        self.path = path
        self._namespace = node.namespace
        self._is_read_only = is_read_only
        self._marker = node.data.path / _MARKERS / hashlib.sha256(path.encode()).hexdigest()
        self._has_existed = not path

    async def observe(self) -> None:
        """Remember the folder if the pool or its history has it. Once it is remembered, this costs nothing."""
        if not self._has_existed and await self._namespace.read(self._has_rows):
            self._has_existed = True
            await asyncio.to_thread(self._mark)

    async def check_is_new(self) -> None:
        """Raise OSError unless the missing folder has never existed, and this mount can create it."""
        if self._is_read_only or self._has_existed or await asyncio.to_thread(self._marker.exists):
            raise OSError(
                errno.EIO,  # the mount prints the reason for this errno
                f"the pool has no folder {self.path!r}; it may have been renamed or deleted. "
                "Bring it back, or store a file in it",
            )

    def _has_rows(self, txn: ReadTransaction) -> bool:
        return by_path.has_history(txn.table, self.path)

    def _mark(self) -> None:
        with suppress(OSError):  # a full disk must not keep the pool from being read; the next connection tries again
            if not self._marker.exists():
                self._marker.parent.mkdir(mode=0o700, exist_ok=True)
                atomic_write(self._marker, b"")


class Queries:
    """The reads of one mount."""

    def __init__(self, node: NodeAccess, ranges: Ranges) -> None:
        self._node = node
        self._namespace = node.namespace
        self._ranges = ranges
        self._snapshots = Snapshots(node.namespace)
        self._top = MountedFolder(node, "", is_read_only=True)

    async def mounted_folder(self, typed: str, *, is_read_only: bool) -> str:
        """Select the folder that a user wants to mount, and return its stored spelling. It need not exist yet."""
        folder = await self._namespace.reader.resolve(typed.strip("/"))
        if folder:
            check_not_hidden(folder)
            try:
                check_path(folder)
            except ValueError as error:
                raise OSError(errno.EINVAL, f"{folder[:200]!r} cannot be a folder: {error}") from None
            await self._namespace.expander.expand_above(folder, must_exist=True)
            for path in (*folders_above(folder), folder):
                found = await self._namespace.read(partial(ReadTransaction.stat, path=path))
                if found is not None and not found.is_folder:
                    raise OSError(errno.ENOTDIR, f"{path} is a file, and only a folder can be mounted")
        self._top = MountedFolder(self._node, folder, is_read_only=is_read_only)
        await self._top.observe()
        return folder

    async def stat(self, request: messages.Stat) -> list[Any] | None:
        if request.time_ms:
            entry = await self._snapshots.stat(request.path, request.time_ms)
            return None if entry is None else entry.to_wire()
        await self._top.observe()
        found, is_imported = await self._namespace.read(partial(_stat, path=request.path))
        if is_imported and await self._namespace.expander.expand_above(request.path, must_exist=True):
            found = await self._namespace.read(lambda txn: txn.stat(request.path))
        return None if found is None else entry_of_row(found.name, found.row).to_wire()

    async def find_spellings(self, request: messages.FindSpellings) -> list[Any]:
        if request.path == self._top.path:
            raise OSError(errno.EINVAL, "other spellings of the mounted folder lie outside the mount")
        if request.time_ms:
            folder, name = split(request.path)
            entries, folded = await self._snapshots.list_folder(folder, request.time_ms), fold(name)
            return [entry.to_wire() for entry in entries.values() if fold(entry.name) == folded]
        await self._namespace.expander.expand_above(request.path)
        found = await self._namespace.read(partial(_spellings, path=request.path))
        return [entry_of_row(each.name, each.row).to_wire() for each in found]

    async def list_page(self, request: messages.List) -> list[Any]:
        """Return a page of a folder. Raise OSError if the folder has gone, also between two pages."""
        if request.time_ms:
            entries = await self._snapshots.list_folder(request.path, request.time_ms)
            later = [entry for name, entry in entries.items() if name >= request.start][: request.limit + 1]
            following = later.pop().name if len(later) > request.limit else None
            return [[entry.to_wire() for entry in later], following]
        await self._top.observe()
        answer = await self._namespace.read(
            partial(_page, folder=request.path, start=request.start, limit=request.limit)
        )
        is_empty = answer is None or not answer[0]
        if is_empty and await self._namespace.expander.expand_above(joined(request.path, "-")):
            return await self.list_page(request)
        if answer is not None:
            return answer
        if request.path != self._top.path:
            # The C library would take ENOENT for the end of the listing.
            raise OSError(errno.ESTALE, f"{request.path} was renamed or deleted")
        await self._top.check_is_new()
        return [[], None]

    async def read(self, request: messages.Read) -> list[bytes]:
        if request.offset < 0 or not 0 < request.size_bytes <= messages.LEAF_BYTES:
            raise OSError(errno.EINVAL, "a read must cover 1 byte to one leaf")
        if request.root == messages.MISSING_ROOT:
            raise OSError(errno.EIO, "this version of the file is no longer kept")
        return await self._ranges.answer(request)

    async def snapshot_times(self, folder: str) -> list[int]:
        return await self._snapshots.times(folder)


def _stat(txn: ReadTransaction, path: str) -> tuple[DirEntry | None, bool]:
    """Return the entry at a path, and whether it may lie in a folder that was imported by its CID."""
    if (found := txn.stat(path)) is not None:
        return found, False
    while path := path.rpartition("/")[0]:
        if (kind := txn.table.kind_at(path)) is not None:
            return None, kind is Kind.DAG
    return None, False


def _spellings(txn: ReadTransaction, path: str) -> list[DirEntry]:
    """Return the entries that have some spelling of a path's last name. A folder without a row is found by its content."""
    folder, name = split(path)
    prefix = f"{folder}/" if folder else ""
    seek_name = partial(by_path.first_shown_name, txn.table, folder)
    seek_parent = partial(by_path.first_filled_folder, txn.table, folder)
    paths = {prefix + each for seek in (seek_name, seek_parent) for each in find_spellings(name, seek)}
    return [entry for each in sorted(paths) if not each.startswith(HIDDEN) and (entry := txn.stat(each))]


def _page(txn: ReadTransaction, folder: str, start: str, limit: int) -> list[Any] | None:
    """Return the answer to a `List`, or None if there is no such folder."""
    page = txn.page(folder, start, limit)
    if not page and not ((found := txn.stat(folder)) and found.is_folder):
        return None
    entries = [entry_of_row(each.name, each.row).to_wire() for each in page]
    if len(page) < limit:
        return [entries, None]
    return [entries, page[-1].name + ("0" if page[-1].is_folder else "\x01")]  # "0" comes after "/"
