"""`OpenFolder` holds the data folder open, so that the node notices when its path no longer leads to that folder.

When a disk is unplugged and unmounted, its mount point stays behind as an empty folder on the system's disk. Whoever
creates a file by its path calls `check` first.
"""

from __future__ import annotations

import os
import sqlite3
from contextlib import closing, suppress
from pathlib import Path
from typing import Final

from ralnode.api import LocalError
from ralnode.api.limits import KIB

_COMMIT_BYTES: Final = 64 * KIB


class DiskGoneError(LocalError):
    """The disk with the data folder was unplugged or unmounted."""

    def __init__(self, folder: Path) -> None:
        super().__init__(
            f"the disk of {folder} has gone. Connect and mount it again. A service then starts by itself; restart any other node"
        )


class OpenFolder:
    """An open descriptor of the data folder. Every method blocks. While the folder is open, SQLite keeps its temporary
    files in it.
    """

    def __init__(self, path: Path) -> None:
        """Open an existing folder. Raises OSError."""
        self.path = path
        device = path.stat().st_dev
        size_file = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/size")
        self._size_file = size_file if os.access(size_file, os.R_OK) else None
        """The sysfs file with the block device's size. It is None for btrfs, ZFS and FUSE, which have no single block
        device.
        """
        self._descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
        # Unlike the folder's own path, this one never leads to a bare mount point, and is short and plain enough for SQLite.
        self._held_path = f"/proc/self/fd/{self._descriptor}"
        _set_sqlite_temporary_folder(self._held_path)

    def close(self) -> None:
        _set_sqlite_temporary_folder("", only_if=self._held_path)
        os.close(self._descriptor)

    def check(self) -> None:
        """Raise DiskGoneError unless the folder is still there, on its disk. Raises OSError if that cannot be told.

        This reads only what the kernel has in memory, so a sleeping disk sleeps on.
        """
        try:
            has_device = self._size_file is None or int(self._size_file.read_bytes()) > 0
            is_there = has_device and os.path.samestat(self.path.stat(), os.fstat(self._descriptor))
        except FileNotFoundError, NotADirectoryError:
            is_there = False
        if not is_there:
            raise DiskGoneError(self.path)

    def is_disk_full(self) -> bool:
        """Tell whether the disk has no room even for a small commit. Raises OSError."""
        found = os.statvfs(self.path)
        return bool(found.f_blocks) and found.f_bavail * found.f_frsize < _COMMIT_BYTES


def _set_sqlite_temporary_folder(folder: str, only_if: str | None = None) -> None:
    """Set the folder for all connections of this process. SQLite reads SQLITE_TMPDIR too early for us to use that."""
    # SQLite refuses a folder that is not writable, and then goes on using the system's.
    with suppress(sqlite3.OperationalError), closing(sqlite3.connect(":memory:")) as db:
        if only_if is None or db.execute("PRAGMA temp_store_directory").fetchone() == (only_if,):
            db.execute(f"PRAGMA temp_store_directory = '{folder}'")
