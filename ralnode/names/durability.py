"""What `names.db` and `files.db` do after a write or sync has failed. Everything here blocks.

Within one process SQLite is safe from a failed fsync: the next commit writes the same frames of the WAL again.
"""

from __future__ import annotations

import sqlite3

from ralnode.api.disk_errors import is_full
from ralnode.api.migrations import read_user_version


def secure_wal(connection: sqlite3.Connection) -> None:
    """Move what an earlier process has left in the WAL into the database. Call it before the first commit that counts.

    If that process ended after a failed fsync, its last frames may be only in the page cache, where they look valid.
    Commits that were appended to them would be lost at the next reboot. A full disk must not stop a start, so the
    WAL then stays. Raises sqlite3.Error.
    """
    try:
        connection.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()
    except sqlite3.Error as error:
        if not is_full(error):
            raise


def rewrite_header(connection: sqlite3.Connection) -> None:
    """Find out whether a database can be written and synced, without changing it. Raises sqlite3.Error."""
    connection.execute(f"PRAGMA user_version = {read_user_version(connection):d}")
    connection.execute("PRAGMA wal_checkpoint(PASSIVE)").fetchone()
