"""What `names.db` and `files.db` do after a write or sync has failed. Everything here blocks.

Within one process SQLite is safe from a failed fsync: the next commit writes the same frames of the WAL again.
"""

from __future__ import annotations

import sqlite3

from ralnode.api.migrations import read_user_version


def rewrite_header(connection: sqlite3.Connection) -> None:
    """Find out whether a database can be written and synced, without changing it. Raises sqlite3.Error."""
    connection.execute(f"PRAGMA user_version = {read_user_version(connection):d}")
    connection.execute("PRAGMA wal_checkpoint(PASSIVE)").fetchone()
