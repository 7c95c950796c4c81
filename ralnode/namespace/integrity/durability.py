"""Probes whether `names.db` or `files.db` is writable again after a failed write or sync. Their disk monitors call
this; it blocks.

Within one process, SQLite is safe from a failed fsync: the next commit writes the same frames of the WAL again.
"""

from __future__ import annotations

import sqlite3

from ralnode.api.migrations import read_user_version


def rewrite_header(connection: sqlite3.Connection) -> None:
    """Write and sync a database's header without changing its content. Raises sqlite3.Error if the disk still fails."""
    connection.execute(f"PRAGMA user_version = {read_user_version(connection):d}")
    connection.execute("PRAGMA wal_checkpoint(PASSIVE)").fetchone()
