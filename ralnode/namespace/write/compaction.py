"""Shrinks a database after many rows have gone. SQLite reuses free pages, but never returns them by itself.
`NamespaceStore.compact` uses this module for `names.db`, and `FileIndex.compact` for `files.db`.
"""

from __future__ import annotations

import shutil
import sqlite3
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

_FREE_BYTES_MIN: Final = 512 * 1024
_FREE_PARTS: Final = 4
"""The file is rewritten once a quarter of it is free, so the work stays in proportion to the deletions."""
_RETRY_SECONDS: Final = 3600.0


class Compactor:
    """Runs VACUUM when that is due. Call `run` with the writing connection, outside any transaction."""

    def __init__(self) -> None:
        self._retry_at = 0.0
        self._is_checkpoint_due = False

    def run(self, db: sqlite3.Connection, folder: Path) -> None:
        """Rewrite the file, which lies in `folder`, if that is due. It is one transaction, so after an error the file is
        as before.
        """
        if self._is_due(db, folder):
            self._retry_at = time.monotonic() + _RETRY_SECONDS
            db.execute("VACUUM")
            self._retry_at, self._is_checkpoint_due = 0.0, True
        if self._is_checkpoint_due:  # only the checkpoint shortens the file, and a long reader can put it off
            self._is_checkpoint_due = bool(_pragma(db, "wal_checkpoint(TRUNCATE)"))

    def _is_due(self, db: sqlite3.Connection, folder: Path) -> bool:
        page_bytes = _pragma(db, "page_size")
        free_bytes = _pragma(db, "freelist_count") * page_bytes
        size_bytes = _pragma(db, "page_count") * page_bytes
        if free_bytes >= max(_FREE_BYTES_MIN, size_bytes // _FREE_PARTS) and time.monotonic() >= self._retry_at:
            with suppress(OSError):  # what stays is written twice: to a temporary file, and to the WAL
                return bool(shutil.disk_usage(folder).free > 2 * (size_bytes - free_bytes))
        return False


def _pragma(db: sqlite3.Connection, name: str) -> int:
    return int(db.execute(f"PRAGMA {name}").fetchone()[0])
