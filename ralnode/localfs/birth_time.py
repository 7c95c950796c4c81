"""Reads the creation (birth) time of a file, and whether a folder is a mount point.

File systems reuse inode numbers at once, so only the inode and the birth time together identify a file. Python's
`os.stat` has no birth time on Linux, so this module calls statx(2). file_identity.py and watched folders use it. The
calls block.
"""

from __future__ import annotations

import ctypes
import struct
from typing import Final, NamedTuple

_STATX: Final = getattr(ctypes.CDLL(None), "statx", None)
_AT_FDCWD: Final = -100
_AT_EMPTY_PATH: Final = 0x1000
_STATX_BTIME: Final = 0x800
_STATX_ATTR_MOUNT_ROOT: Final = 0x2000
_ANSWER: Final = struct.Struct("=I4xQ64xqI164x")
"""The fields `stx_mask`, `stx_attributes` and `stx_btime` of `struct statx`. The layout is the same on every
architecture.
"""
_AnswerBuffer: Final = ctypes.c_char * _ANSWER.size


class ExtendedStatus(NamedTuple):
    """The facts about a file that statx(2) reports and `os.stat` does not."""

    birth_ns: int = 0
    is_mount: bool = False
    """Whether the path is a mount point. Linux reports this since 5.8, also for a bind mount of the same disk."""


def birth_ns(path: bytes) -> int:
    """Return the birth time of a file or folder, following links, or 0 if the system does not report it."""
    return _statx(_AT_FDCWD, path, 0)[0]


def extended_status(file: bytes | int) -> ExtendedStatus:
    """Call statx(2) on a descriptor, or on a path whose links are followed. A field that is not available keeps its
    default.
    """
    where = (file, b"", _AT_EMPTY_PATH) if isinstance(file, int) else (_AT_FDCWD, file, 0)
    return ExtendedStatus(*_statx(*where))


def _statx(descriptor: int, path: bytes, flags: int) -> tuple[int, bool]:
    answer = _AnswerBuffer()
    if _STATX is None or _STATX(descriptor, path, flags, _STATX_BTIME, answer):
        return 0, False
    mask, attributes, seconds, nanoseconds = _ANSWER.unpack(answer)
    born = seconds * 1_000_000_000 + nanoseconds if mask & _STATX_BTIME else 0
    return born, bool(attributes & _STATX_ATTR_MOUNT_ROOT)
