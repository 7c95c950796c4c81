"""Records the statements that run on `names.db`, and finds those that scan a table.

A scan is read from SQLite's program for the statement, because `EXPLAIN QUERY PLAN` hides tables behind their aliases
and leaves out triggers. Without statistics, which a node never gathers, the program does not depend on the amount of data.
"""

import sqlite3
import sys
from pathlib import Path
from typing import NamedTuple

_OPENING = ("OpenRead", "OpenWrite", "ReopenIdx")
_STARTING = ("Rewind", "Last", "Sort", "Count")
"""The instructions that start at one end of a table or index instead of seeking a key."""
_STOPPING = ("IdxGE", "IdxGT", "IdxLE", "IdxLT")
"""The instructions that stop at a key. With one of them, the statement reads a range and not the whole index."""
_SQL_TAKERS = ("rows", "number", "with_root", "first_with_root", "rows_in_states")
_PLANNED = ("SELECT", "INSERT", "UPDATE", "DELETE", "WITH", "REPLACE")


class Statement(NamedTuple):
    sql: str
    scanned: frozenset[str]
    """The tables that the statement scans, directly or through an index."""
    caller: str
    """The file and function that gave the statement, such as `node/api.py:name`."""


def scanned_tables(db, sql, values=()):
    """Return the tables of the main database that a statement or its triggers would scan."""
    execute = sqlite3.Connection.execute
    table_at = dict(execute(db, "SELECT rootpage, tbl_name FROM main.sqlite_master WHERE rootpage"))
    program, opened, scans = 0, {}, {}
    for address, opcode, number, page, database, *_ in execute(db, f"EXPLAIN {sql}", values).fetchall():
        if address == 0:  # each trigger is a program with cursors of its own
            program += 1
        cursor = (program, number)
        if opcode in _OPENING and database == 0:
            opened[cursor] = table_at.get(page)
        elif opcode in _STARTING and opened.get(cursor):
            scans[cursor] = opened[cursor]
        elif opcode in _STOPPING:
            scans.pop(cursor, None)
    return frozenset(scans.values())


def _caller():
    """Name the innermost function that is neither here nor one of the methods of `Table` that take SQL."""
    frame = sys._getframe(1)
    while frame.f_code.co_filename == __file__ or (
        frame.f_code.co_filename.endswith("/table.py") and frame.f_code.co_name in _SQL_TAKERS
    ):
        frame = frame.f_back
    function = frame.f_code.co_qualname.partition(".<locals>")[0].rpartition(".")[2]
    return f"{'/'.join(Path(frame.f_code.co_filename).parts[-2:])}:{function}"


class Recorder:
    """Watches every connection to a `names.db` that is opened after it was made."""

    def __init__(self, monkeypatch):
        self.is_on = False
        self._statements = {}
        connect, note = sqlite3.connect, self._note

        class Connection(sqlite3.Connection):
            def execute(self, sql, values=()):
                note(self, sql, values)
                return super().execute(sql, values)

            def executemany(self, sql, rows):
                rows = list(rows)
                if rows:
                    note(self, sql, rows[0])
                return super().executemany(sql, rows)

        def connect_recording(database, **options):
            if "names.db" in str(database):
                options["factory"] = Connection
            return connect(database, **options)

        monkeypatch.setattr(sqlite3, "connect", connect_recording)

    def _note(self, db, sql, values):
        if self.is_on and sql.lstrip().startswith(_PLANNED):
            caller = _caller()
            if (sql, caller) not in self._statements:
                self._statements[sql, caller] = Statement(sql, scanned_tables(db, sql, values), caller)

    def statements(self):
        return list(self._statements.values())
