"""The form of the file with a machine's disk key, by which `add` and watched folders keep that file out of the pool."""

from __future__ import annotations

import os
import stat
from typing import Final

HEAD: Final = b"-----BEGIN RALNODE DISK PRIVATE KEY-----\n"
FOOT: Final = b"\n-----END RALNODE DISK PRIVATE KEY-----\n"
_KEY_CHARS: Final = 49


def may_be_key_file(found: os.stat_result) -> bool:
    """Tell whether a file has the size of a key file. Only such a file is worth reading."""
    return stat.S_ISREG(found.st_mode) and found.st_size == len(HEAD) + _KEY_CHARS + len(FOOT)


def is_key_file(descriptor: int) -> bool:
    """Tell whether an open file holds a disk key. Raises OSError."""
    return may_be_key_file(os.fstat(descriptor)) and os.pread(descriptor, len(HEAD), 0) == HEAD
