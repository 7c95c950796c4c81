"""Remembers the access times that programs set, after the kernel has forgotten their inodes.

A garbage collector such as that of Proxmox Backup Server marks the files in use by their access time, and deletes all
others. A file must therefore never look less recently used than a program has said, although no row stores that time.
Every doubt makes a file look newer:

- After a restart, all files count as used at the mount's start.
- A rename leaves a mark behind at the old path, but gives each moved file a new change time, which counts as a use.
- The table has a fixed size. An evicted mark applies to every path in its bucket that has no mark of its own.
"""

from __future__ import annotations

import hashlib
import time
from array import array
from typing import Final

from ralnode_command_mount.client.inodes import Inode

_BUCKET_COUNT: Final = 1 << 18
"""The table takes 16 MiB from the first mark on. With a million marks, 4 % of the buckets have overflowed."""
_BUCKET_SLOTS: Final = 8
"""The first slot of a bucket has the latest time that gave way, and each other slot has one path's mark."""
_SECOND_NS: Final = 1_000_000_000
_CHANGE_TIME_STEP_NS: Final = 1_000_000
"""The pool rounds change times down to milliseconds."""


class AccessTimes:
    """The marks of one mount, by path. They are rounded up to seconds."""

    def __init__(self) -> None:
        self._started_ns = time.time_ns()
        self._fingerprints = array("I")
        self._seconds = array("I")

    def set(self, inode: Inode, atime_ns: int) -> None:
        """Give an inode an access time. Once the inode is forgotten, a time in the future counts as the present."""
        inode.atime_ns = atime_ns
        if atime_ns > self._started_ns:
            self.mark(inode.path(), min(atime_ns, time.time_ns()))

    def shown_ns(self, inode: Inode) -> int:
        """Return the `st_atime` of an inode."""
        if inode.atime_ns is not None:
            return inode.atime_ns
        if self._seconds:  # the inode keeps its mark, because a folder above it may be renamed while it is cached
            inode.marked_ns = max(inode.marked_ns, self.marked_ns(inode.path()))
        changed_ns = max(inode.entry.ctime_ns, inode.stored_ctime_ns)
        return max(self._started_ns, changed_ns + _CHANGE_TIME_STEP_NS, inode.marked_ns)

    def mark(self, path: str, time_ns: int) -> None:
        """Record that a path was in use at a time."""
        if not self._seconds:
            self._fingerprints = array("I", [0]) * (_BUCKET_COUNT * _BUCKET_SLOTS)
            self._seconds = array("I", [0]) * (_BUCKET_COUNT * _BUCKET_SLOTS)
        overflow_slot, fingerprint = _locate(path)
        slot = self._find(overflow_slot, fingerprint)
        if slot is None:
            slot = min(_mark_slots(overflow_slot), key=self._seconds.__getitem__)
            self._seconds[overflow_slot] = max(self._seconds[overflow_slot], self._seconds[slot])
            self._fingerprints[slot] = fingerprint
        self._seconds[slot] = max(self._seconds[slot], time_ns // _SECOND_NS + 1)

    def marked_ns(self, path: str) -> int:
        """Return a time that is no earlier than any mark of this path. It is usually 0 for a path without one."""
        if not self._seconds:
            return 0
        overflow_slot, fingerprint = _locate(path)
        slot = self._find(overflow_slot, fingerprint)
        return self._seconds[overflow_slot if slot is None else slot] * _SECOND_NS

    def _find(self, overflow_slot: int, fingerprint: int) -> int | None:
        return next((slot for slot in _mark_slots(overflow_slot) if self._fingerprints[slot] == fingerprint), None)


def _locate(path: str) -> tuple[int, int]:
    """Return the first slot of a path's bucket, and the path's fingerprint."""
    digest = hashlib.blake2b(path.encode(), digest_size=8).digest()
    bucket = int.from_bytes(digest[:4]) % _BUCKET_COUNT
    return bucket * _BUCKET_SLOTS, int.from_bytes(digest[4:])


def _mark_slots(overflow_slot: int) -> range:
    return range(overflow_slot + 1, overflow_slot + _BUCKET_SLOTS)
