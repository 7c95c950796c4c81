"""Chooses the shared libraries that go into an executable with a Python from conda-forge."""

from __future__ import annotations

import subprocess
import sys
import sysconfig
from pathlib import Path

SYSTEM_SQLITE = Path(f"/usr/lib/{sysconfig.get_config_var('MULTIARCH')}/libsqlite3.so.0")
"""Debian's SQLite commits with fdatasync. conda-forge's calls fsync, which on ext4 flushes the disk twice as often."""


def is_usable_sqlite(library: Path) -> bool:
    """Whether the library exists, and has every function that this Python calls."""
    if not library.exists():
        return False
    command = [sys.executable, "-c", "import ctypes, sys; ctypes.CDLL(sys.argv[1]); import sqlite3", library]
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


def chosen_libraries(prefix: Path) -> dict[str, str]:
    """Return the path of each library by its name, or nothing if the Python in `prefix` is not from conda.

    Such a Python needs its own libraries, even where a wheel has led PyInstaller to the system's older ones.
    """
    if not (prefix / "conda-meta").is_dir():
        return {}
    libraries = {file.name: str(file) for file in prefix.glob("lib/lib*.so*")}
    if is_usable_sqlite(SYSTEM_SQLITE):
        libraries[SYSTEM_SQLITE.name] = str(SYSTEM_SQLITE)
    else:
        print(
            "note: this executable gets conda-forge's SQLite, which commits more slowly on hard disks.\n"
            "To get Debian's, build on Debian 12 with the package libsqlite3-0.",
            file=sys.stderr,
        )
    return libraries
