"""Shrinks `names.db` after many rows have gone. SQLite reuses free pages, but never returns them by itself.
`NamespaceStore.compact` calls this module.
"""

from __future__ import annotations

import shutil
import time
from contextlib import suppress
from typing import Final

from ralnode.namespace.model.table import Table

_FREE_BYTES_MIN: Final = 512 * 1024
_FREE_PARTS: Final = 4
"""The file is rewritten once a quarter of it is free, so the work stays in proportion to the deletions."""
_RETRY_SECONDS: Final = 3600.0


class Compactor:
    """Runs VACUUM when that is due. Call `run` with the writing connection, outside any transaction."""

    def __init__(self) -> None:
        self._retry_at = 0.0
        self._is_checkpoint_due = False

    def run(self, table: Table) -> None:
        """Rewrite the file if that is due. It is one transaction, so after an error the file is as before."""
        if self._is_due(table):
            self._retry_at = time.monotonic() + _RETRY_SECONDS
            table.db.execute("VACUUM")
            self._retry_at, self._is_checkpoint_due = 0.0, True
        if self._is_checkpoint_due:  # only the checkpoint shortens the file, and a long reader can put it off
            self._is_checkpoint_due = bool(table.db.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()[0])

    def _is_due(self, table: Table) -> bool:
        free_bytes = table.number("PRAGMA freelist_count") * table.number("PRAGMA page_size")
        size_bytes = table.size_bytes()
        if free_bytes >= max(_FREE_BYTES_MIN, size_bytes // _FREE_PARTS) and time.monotonic() >= self._retry_at:
            with suppress(OSError):  # what stays is written twice: to a temporary file, and to the WAL
                return bool(shutil.disk_usage(table.folder).free > 2 * (size_bytes - free_bytes))
        return False
