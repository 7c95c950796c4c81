"""Keeps SQLite's WAL indexes, the `-shm` files, in memory.

SQLite maps these files. The kernel may evict their pages while a node is idle, and if the disk has died by the time of
the next query, it ends the process with SIGBUS. A locked page never has to be read again.
"""

from __future__ import annotations

import ctypes
import os
from contextlib import suppress
from pathlib import Path
from typing import Final

_MAPS: Final = Path("/proc/self/maps")
_LIBC: Final = ctypes.CDLL(None)


def lock_wal_indexes(folder: Path) -> None:
    """Lock this process's mappings of a folder's `-shm` files in memory, as far as RLIMIT_MEMLOCK allows. This may
    block on the disk.

    An index takes 32 KiB for each 16 MiB of its WAL. Its lock ends when SQLite closes the database.
    """
    with suppress(OSError):
        prefix = os.fsencode(folder.resolve()) + b"/"
        for line in _MAPS.read_bytes().splitlines():
            if line.endswith(b"-shm") and prefix in line:
                start, end = (int(address, 16) for address in line.partition(b" ")[0].split(b"-"))
                _LIBC.mlock(ctypes.c_void_p(start), ctypes.c_size_t(end - start))
