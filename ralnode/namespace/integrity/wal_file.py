"""Finds and copies the part of a WAL that deferred commits have written, for durability.py. All calls block, and
raise OSError.

A WAL is a header and a sequence of frames (https://sqlite.org/fileformat2.html#walformat). Every committed frame repeats
the header's salt, which changes when SQLite begins the file anew. A transaction writes consecutive frames after the
last commit, and marks only its last frame as a commit. The frames of a failed transaction stay until they are
overwritten, so the file alone does not tell where the last commit ends.

SQLite has that position in the file `-shm`, which is not used here. Some file systems get no such file (see
`database_uri`), and closing a descriptor of it would end SQLite's locks.
"""

from __future__ import annotations

import mmap
import os
from bisect import bisect_left
from typing import Final, NamedTuple

from ralnode.api.limits import MIB

_HEADER_BYTES: Final = 32
_HEADER_PAGE_SIZE: Final = slice(8, 12)
_HEADER_SALT: Final = slice(16, 24)
_FRAME_HEADER_BYTES: Final = 24
_FRAME_COMMIT_MARK: Final = slice(4, 8)
_FRAME_SALT: Final = slice(8, 16)
_COPY_BYTES_MAX: Final = 16 * MIB
"""The most of the WAL that is copied into memory. It is four times the usual size."""


class WalEnd(NamedTuple):
    """A position in a WAL after which no frame is committed."""

    header: bytes
    offset: int
    last_frame_header: bytes
    """The header of the frame before `offset`, which has a checksum of all frames so far. It is empty if there is none."""


class WalTail(NamedTuple):
    """The part of a WAL from `start` to `end`. `data` has its first `_COPY_BYTES_MAX`."""

    start: int
    end: WalEnd
    data: bytes


def find_end(wal: int) -> WalEnd:
    """Return the end of the last commit, or a later position if frames of a failed transaction follow that commit."""
    header = os.pread(wal, _HEADER_BYTES, 0)
    frame_bytes = _frame_bytes(header)
    offsets = range(_HEADER_BYTES, os.fstat(wal).st_size, frame_bytes)
    # Whatever follows the commits, the search stops at the end of the file or at a frame without the salt.
    frame_count = bisect_left(offsets, True, key=lambda offset: not _has_salt(wal, header, offset))
    offset = len(header) + frame_count * frame_bytes
    return WalEnd(header, offset, _frame_header_before(wal, header, offset))


def was_appended_at(wal: int, end: WalEnd) -> bool:
    """Tell whether the transaction just committed began at `end`. No other may have run since `find_end`.

    A transaction that began earlier has either not reached the end, or has overwritten the commit frame before it.
    """
    if not any(end.last_frame_header[_FRAME_COMMIT_MARK]):
        return False
    is_unchanged = _frame_header_before(wal, end.header, end.offset) == end.last_frame_header
    return is_unchanged and _has_salt(wal, end.header, end.offset)


def copy_tail(wal: int, durable: WalEnd | None) -> WalTail:
    """Copy the commits after the durable ones, or all commits if it is unknown where the durable ones end."""
    end = find_end(wal)
    start = 0
    if durable is not None and durable.header == end.header:
        start = durable.offset - durable.offset % mmap.PAGESIZE  # the kernel writes and loses whole pages
    return WalTail(start, end, os.pread(wal, min(end.offset - start, _COPY_BYTES_MAX), start))


def rewrite(wal: int, tail: WalTail) -> None:
    """Write all commits again: from the copy where it has them, and otherwise from the file."""
    if os.pread(wal, _HEADER_BYTES, 0) != tail.end.header:
        return  # SQLite has begun a new WAL, which it does only when the database has all earlier commits
    offset = 0
    while offset < tail.end.offset and (part := _part_at(wal, tail, offset)):
        offset += os.pwrite(wal, part, offset)


def _part_at(wal: int, tail: WalTail, offset: int) -> bytes:
    if offset < tail.start:
        return os.pread(wal, min(MIB, tail.start - offset), offset)
    position = offset - tail.start
    return tail.data[position : position + MIB] or os.pread(wal, MIB, offset)


def _frame_bytes(header: bytes) -> int:
    return _FRAME_HEADER_BYTES + int.from_bytes(header[_HEADER_PAGE_SIZE])


def _frame_header_before(wal: int, header: bytes, offset: int) -> bytes:
    if offset <= _HEADER_BYTES:
        return b""
    return os.pread(wal, _FRAME_HEADER_BYTES, offset - _frame_bytes(header))


def _has_salt(wal: int, header: bytes, offset: int) -> bool:
    return os.pread(wal, _FRAME_HEADER_BYTES, offset)[_FRAME_SALT] == header[_HEADER_SALT]
