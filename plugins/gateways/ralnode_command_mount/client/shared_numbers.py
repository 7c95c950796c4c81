"""Lets the copy that stands for a hard link show its source's `st_ino`, for as long as both have the same content.

`git clone` fails if a new link has another number, and `cmp` calls two files with one number equal without reading them.
A file that is about to be written keeps the number, since SQLite would take a new one for a replaced database. The other
names then get numbers of their own.
"""

from __future__ import annotations

import asyncio
from typing import Final

from ralnode_command_mount.client.inodes import Inode, Inodes
from ralnode_command_mount.fuse.session import Session
from ralnode_command_mount.messages import MountEntry

_NO_PAGES: Final = -1
"""The offset with which the kernel drops only an inode's attributes. It waits for no request then."""


class SharingInodes(Inodes):
    """The inodes of a mount with `--hard-links copy`. A shared number counts as displaced, so no new inode gets it."""

    def __init__(self, session: Session) -> None:
        super().__init__(session.invalidate_entry)
        self._session = session
        self._sharers: dict[int, set[Inode]] = {}
        """The inodes that have each shared number. An inode leaves when the kernel forgets it."""

    def share_number(self, source: Inode, copy: Inode) -> None:
        """Give a new inode the number of a source that nobody is writing."""
        if not source.is_current:  # its number may have passed to another version
            return
        copy.ino = source.ino
        self._displace(source)
        self._displace(copy)
        self._sharers.setdefault(source.ino, set()).update((source, copy))

    async def unshare_number(self, inode: Inode) -> None:
        sharers = self._sharers.pop(inode.ino, ())
        others = [each for each in sharers if each is not inode and each.is_current]
        for other in others:
            self._renumber(other)
        drops = [self._session.drop_pages(other.id, _NO_PAGES) for other in others]
        if drops:
            await asyncio.wait(drops)

    def add(self, parent: Inode, entry: MountEntry, time_ms: int | None = None) -> Inode:
        before = (parent.children or {}).get(entry.name)
        if before is not None and before.ino in self._sharers:  # a version from elsewhere must not inherit the number
            self.supersede(before)
        return super().add(parent, entry, time_ms)

    def _release_number(self, inode: Inode) -> None:
        super()._release_number(inode)
        sharers = self._sharers.get(inode.ino, set())
        sharers.discard(inode)
        if len(sharers) == 1:
            del self._sharers[inode.ino]
