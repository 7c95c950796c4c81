"""The handlers that list folders. A listing holds one page of its folder at a time, and gives the kernel the attributes
along with the names.
"""

from __future__ import annotations

import errno
import stat
import time
from collections.abc import Sequence
from functools import cache, partial
from itertools import count

from ralnode.util.filenames import unescape_name
from ralnode_command_mount import messages
from ralnode_command_mount.client import snapshots
from ralnode_command_mount.client.anchors import Anchors
from ralnode_command_mount.client.connection import NodeConnection
from ralnode_command_mount.client.inodes import CACHE_SECONDS, Inode, Inodes, refusal
from ralnode_command_mount.client.lookups import Lookups
from ralnode_command_mount.client.presentation import Presentation
from ralnode_command_mount.fuse import abi, callers
from ralnode_command_mount.fuse.abi import Request
from ralnode_command_mount.messages import Attributes, MountEntry

_DOTS = [MountEntry(name, Attributes(stat.S_IFDIR, 0)) for name in (".", "..")]
_AFTER_ALL_NAMES = "\U0010ffff"


class _Listing:
    """One pass through a folder. Offsets count entries, and `page` begins at `page_offset`."""

    def __init__(self, folder: Inode) -> None:
        edited = (each for each in (folder.children or {}).values() if each.edits and each.edits.content)
        self.uncommitted = {each.entry.name: each.entry for each in edited}
        """The files with uncommitted content, which the node may not know. They are listed first."""
        self.page: Sequence[MountEntry] = []
        self.page_offset = 0
        self.asked_at = 0.0
        self.next_start: str | None = ""


class ListingHandlers:
    """The handlers for open folders. The kernel orders the requests of one handle."""

    def __init__(
        self, node: NodeConnection, lookups: Lookups, inodes: Inodes, anchors: Anchors, presentation: Presentation
    ) -> None:
        self._anchors = anchors
        self._node = node
        self._lookups = lookups
        self._inodes = inodes
        self._presentation = presentation
        self._listings: dict[int, _Listing] = {}
        self._handles = count(1)

    async def opendir(self, request: Request) -> bytes:
        """Refuse the mounted folder if it has gone, since some programs take a failed `readdir` for the end of the
        listing. Any other folder is looked up before it is opened.
        """
        if request.inode_id == abi.ROOT_ID and self._node.folder:
            await self._node.ask(messages.List("", _AFTER_ALL_NAMES))
        return abi.OPEN_OUT.pack(next(self._handles), 0)

    def releasedir(self, _request: Request, handle: int) -> None:
        self._listings.pop(handle, None)

    async def fsyncdir(self, _request: Request) -> None:
        """Sync deletions and attributes. A new name is durable when it is answered, and a new file needs its own `close` or `fsync`."""
        await self._node.flush()

    async def readdirplus(self, request: Request, handle: int, offset: int, size_max: int) -> bytes:
        folder, listing = self._inodes[request.inode_id], self._listings.get(handle)
        if folder.children is None:
            raise refusal(errno.ENOTDIR)
        if listing is None or not offset or offset < listing.page_offset:
            await self._anchors.update(folder.children.values())
            listing = self._listings[handle] = _Listing(folder)
            is_own = cache(partial(callers.is_same_process, request.pid))
            for child in folder.children.values():
                if child.edits is not None and child.edits.creator_id and is_own(child.edits.creator_id):
                    child.edits.is_listed_by_creator = True
        while offset >= listing.page_offset + len(listing.page) and listing.next_start is not None:
            await self._turn_page(folder, listing)
        is_fresh = folder.changed_at < listing.asked_at > time.monotonic() - CACHE_SECONDS
        records: list[bytes] = []
        for next_offset, entry in enumerate(listing.page[offset - listing.page_offset :], offset + 1):
            name = unescape_name(entry.name)
            if (size_max := size_max - abi.directory_entry_bytes(name)) < 0:
                break
            if is_fresh and not folder.is_snapshot_list and entry.name not in (".", ".."):
                inode = self._inodes.adopt(folder, entry, listing.asked_at)
                attributes, ino = self._presentation.entry_out(inode), inode.ino
            else:
                attributes, ino = abi.NO_ENTRY, self._ino(folder, entry.name)
            records.append(abi.directory_entry(attributes, ino, next_offset, entry.attributes.mode, name))
        return b"".join(records)

    def _ino(self, folder: Inode, name: str) -> int:
        known = {".": folder, "..": folder.parent or folder}.get(name) or (folder.children or {}).get(name)
        return known.ino if known is not None else self._inodes.ino_for(folder, name)

    async def _turn_page(self, folder: Inode, listing: _Listing) -> None:
        start, first = (
            listing.next_start or "",
            [*_DOTS, *listing.uncommitted.values()] if not listing.next_start else [],
        )
        async with self._inodes.paths.shared(folder):
            asked_at = time.monotonic()
            if folder.is_snapshot_list:
                entries, next_start = await snapshots.list_entries(self._node), None
            else:
                page, next_start = await self._lookups.list_page(folder.path(), start, folder.time_ms)
                entries = [each for each in page if each.name not in listing.uncommitted]
                entries = [each for each in entries if self._presentation.shows(each.attributes)]
        listing.page_offset += len(listing.page)
        listing.page, listing.next_start = [*first, *entries], next_start
        listing.asked_at = 0.0 if first[2:] else asked_at  # the entries of uncommitted files may be outdated by now
