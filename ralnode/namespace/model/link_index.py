"""The index `by_link`, which holds only the symbolic links. A link has no root, so `by_root` cannot find it after a move.

SQLite uses it for every query that says `kind = 2`. It is optional in the same way as state_index.py, whose rules for
names and columns apply here too.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable
from typing import Final

from ralnode.api.disk_errors import is_full
from ralnode.namespace.model.rows import Kind

NAME: Final = "by_link"
STATEMENT: Final = f"CREATE INDEX {NAME} ON rows(kind) WHERE kind = {Kind.LINK:d}"


def build_if_missing(db: sqlite3.Connection, report: Callable[[str], None]) -> None:
    """Give the file the index. If the disk lacks room, report that and leave it to the next start. Raises sqlite3.Error."""
    if db.execute("SELECT 1 FROM sqlite_master WHERE name = ?", (NAME,)).fetchone():
        return
    try:
        db.execute(STATEMENT)
    except sqlite3.Error as error:
        if not is_full(error):
            raise
        report("the disk has no room for an index of symbolic links. The node tries again at its next start")
