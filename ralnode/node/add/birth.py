"""When a file was created. File systems reuse an inode at once, so only both together tell one file from the next.

Python's `os.stat` has no birth time on Linux, so this calls statx(2).
"""

from __future__ import annotations

import ctypes
import struct
from typing import Final

_STATX: Final = getattr(ctypes.CDLL(None), "statx", None)
_AT_FDCWD: Final = -100
_STATX_BTIME: Final = 0x800
_ANSWER: Final = struct.Struct("=I76xqI164x")
"""`stx_mask` and `stx_btime`. The layout is the same on every architecture."""


def birth_ns(path: bytes) -> int:
    """Return the birth time of a file or folder, following links, or 0 if it cannot be had. Blocking."""
    answer = ctypes.create_string_buffer(_ANSWER.size)
    if _STATX is None or _STATX(_AT_FDCWD, path, 0, _STATX_BTIME, answer):
        return 0
    mask, seconds, nanoseconds = _ANSWER.unpack(answer)
    return int(seconds * 1_000_000_000 + nanoseconds) if mask & _STATX_BTIME else 0
