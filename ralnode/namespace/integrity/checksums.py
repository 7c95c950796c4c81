"""Maintains a checksum for each record of `names.db`, and a digest of each table: the XOR of its checksums.

Both are written in the transaction of the change. They are stored in separate tables and maintained by temporary
triggers. `Table` installs the triggers, and verification.py does the comparisons.

Release 0.1.0 kept no checksums, and may have written to a file that has some. The digest `FOREIGN_WRITES` is then
nonzero, and `SCHEMA` computes all checksums anew.
"""

from __future__ import annotations

import sqlite3
import struct
from hashlib import blake2b
from typing import Any, Final, NamedTuple

from ralnode.api import LocalError
from ralnode.disk.migrations import Migration, Schema, run_script


class DamagedError(LocalError):
    """The content of `names.db` differs from what was written. `finding` says how."""

    def __init__(self, finding: str, what: str = "the table of names is damaged") -> None:
        super().__init__(f"{what}: {finding}")
        self.finding = finding


class SmallTable(NamedTuple):
    """A table whose records have checksums. The first of its `columns` is the key."""

    number: int
    table: str
    columns: tuple[str, ...]

    def checksum(self, alias: str) -> str:
        """Return the SQL for the checksum of a record."""
        return f"checksum({', '.join(f'{alias}.{column}' for column in self.columns)})"

    def place(self, alias: str) -> str:
        """Return the SQL condition that finds a record in `sums`."""
        return f"part = {self.number} AND sums.id = +{alias}.{self.columns[0]} AND sums.number = 0"

    def stored(self, alias: str) -> str:
        """Return the SQL for the checksum that was stored with a record."""
        return f"(SELECT sum FROM sums WHERE {self.place(alias)})"


FOREIGN_WRITES: Final = 0
"""The number of the pseudo-digest that counts the writes of releases without checksums."""
ROWS: Final = 1
"""The part number of the table `rows` in `sums` and `digests`."""
META: Final = SmallTable(2, "meta", ("key", "value"))
WRITERS: Final = SmallTable(3, "writers", ("id", "writer", "machine", "seen", "gone"))
ENTRIES: Final = SmallTable(4, "entries", ("id", "name", "copies", "priority", "origin", "said", "writer", "number"))
SMALL_TABLES: Final = (META, WRITERS, ENTRIES, SmallTable(5, "folders", ("id", "path", "time", "root")))
"""The small tables with checksums. `changes` and `folder_blocks` need none, since an index repeats each of their
columns.
"""
ROW_FIELDS: Final = (
    "number", "parent", "name", "kind", "root", "size", "dag", "leaves", "leaf_bytes", "interiors", "interior_bytes",
    "facts", "born", "ended", "until", "beside",
)  # fmt: skip
"""The columns that a row's checksum covers, besides its writer. They are equal on all nodes."""
UNREADABLE: Final = -1
"""The checksum of values that no valid record can have."""
_ROW_NUMBERS: Final = struct.Struct(">15q")
_EMPTY_HASH: Final = blake2b(digest_size=6)
_MISMATCH: Final = "a record does not match its checksum"


def checksum(*values: Any) -> int:
    """Return the checksum of a record of one of `SMALL_TABLES`."""
    hashed = _EMPTY_HASH.copy()
    hashed.update(ascii(values).encode())
    return int.from_bytes(hashed.digest())


def row_checksum(
    writer: Any, number: Any, parent: Any, name: Any, kind: Any, root: Any, size: Any, dag: Any, leaves: Any,
    leaf_bytes: Any, interiors: Any, interior_bytes: Any, facts: Any, born: Any, ended: Any, until: Any, beside: Any,
) -> int:  # fmt: skip
    """Return the checksum of a row, from its full 36-byte writer and its `ROW_FIELDS`."""
    try:
        numbers = _ROW_NUMBERS.pack(
            number, kind, size, dag, leaves, leaf_bytes, interiors, interior_bytes, born, ended, until, beside,
            len(parent), len(root), len(facts),
        )  # fmt: skip
        hashed = _EMPTY_HASH.copy()
        hashed.update(b"".join((numbers, writer, root, facts, parent.encode(), name.encode())))
        return int.from_bytes(hashed.digest())
    except struct.error, TypeError, AttributeError:
        return UNREADABLE


def _row_checksum(alias: str) -> str:
    fields = ", ".join(f"{alias}.{field}" for field in ROW_FIELDS)
    return f"row_checksum((SELECT writer FROM writers WHERE id = {alias}.writer), {fields})"


def _row_place(alias: str) -> str:
    return f"part = {ROWS} AND sums.id = +{alias}.writer AND sums.number = {alias}.number"


def _local(alias: str) -> str:
    """Return the SQL for a compact copy of `entry` and `shown`, which each node computes for itself. It is usually a
    small integer.
    """
    return f"iif({alias}.shown IS NULL, -{alias}.entry, iif({alias}.shown = {alias}.name, {alias}.entry, {alias}.entry || '/' || {alias}.shown))"


def _stored(alias: str) -> str:
    return f"(SELECT sum FROM sums WHERE {_row_place(alias)} AND local = {_local(alias)})"


STORED: Final = _stored("r")
"""The checksum that was stored with `rows r`."""
COMPUTED: Final = _row_checksum("r")
"""The checksum computed from the fields of `rows r`."""
INTACT: Final = f"require({COMPUTED} IS {STORED})"
"""A condition that raises an error for a damaged row, for queries that read only some columns of `rows r`."""
TABLES: Final = f"""
CREATE TABLE sums(part INTEGER, id, number INTEGER, sum INTEGER NOT NULL, local, PRIMARY KEY(part, id, number)) WITHOUT ROWID;
CREATE TABLE digests(part INTEGER PRIMARY KEY, title TEXT NOT NULL, digest INTEGER NOT NULL);
CREATE TRIGGER writer_comes AFTER INSERT ON writers BEGIN UPDATE digests SET digest = digest + 1 WHERE part = {FOREIGN_WRITES}; END;
CREATE TRIGGER writer_goes AFTER DELETE ON writers BEGIN UPDATE digests SET digest = digest + 1 WHERE part = {FOREIGN_WRITES}; END;
"""
"""The tables of checksums and digests. Every run of release 0.1.0 that changes anything adds or removes a writer,
which the two triggers count. `install_triggers` cancels the counts that this release causes. The triggers must stay,
because verification.py, also that of the last release, takes a file without them for damaged.
"""


def add_functions(db: sqlite3.Connection) -> None:
    """Give a connection the SQL functions that this module's statements use."""
    db.create_function("checksum", -1, checksum, deterministic=True)
    db.create_function("row_checksum", -1, row_checksum, deterministic=True)
    db.create_function("require", 1, _require)


def _require(is_true: int) -> int:
    if not is_true:
        raise ValueError(_MISMATCH)
    return is_true


def digest_of(db: sqlite3.Connection, part: int = ROWS) -> int:
    """Return the stored digest of a table: the XOR of its checksums, as updated by each change."""
    found = db.execute("SELECT digest FROM digests WHERE part = ?", (part,)).fetchone()
    return found[0] if found and type(found[0]) is int else UNREADABLE


def _xor(part: str, value: str) -> str:
    return f"UPDATE digests SET digest = (digest | {value}) - (digest & {value}) WHERE part = {part};"


def install_triggers(db: sqlite3.Connection) -> None:
    """Install the triggers by which this connection maintains the checksums, and refuses to change or delete a damaged
    record.

    New rows are inserted into the view `new_rows` with their checksum, so that no trigger has to call Python for them.
    """
    columns = ("writer", "number", "entry", *ROW_FIELDS[1:], "shown")
    refuse = f"SELECT RAISE(FAIL, '{_MISMATCH}') WHERE"
    check = f"{refuse} {_row_checksum('old')} IS NOT {_stored('old')};"
    renew = f"{check} UPDATE sums SET sum = {_row_checksum('new')}, local = {_local('new')}"
    same_key = "new.writer = old.writer AND new.number = old.number"
    ours = f"UPDATE digests SET digest = digest - 1 WHERE part = {FOREIGN_WRITES};"
    triggers = {
        "AFTER INSERT ON main.sums": _xor("new.part", "new.sum"),
        "AFTER DELETE ON main.sums": _xor("old.part", "old.sum"),
        "AFTER UPDATE ON main.sums": _xor("old.part", "((old.sum | new.sum) - (old.sum & new.sum))"),
        "BEFORE INSERT ON main.writers WHEN NOT EXISTS (SELECT 1 FROM writers WHERE writer = new.writer)": ours,
        "BEFORE DELETE ON main.writers": ours,
        "INSTEAD OF INSERT ON new_rows": f"INSERT INTO rows VALUES({', '.join(f'new.{each}' for each in columns)}); "
        f"INSERT INTO sums VALUES({ROWS}, new.writer, new.number, new.sum, {_local('new')});",
        f"AFTER UPDATE ON main.rows WHEN {same_key}": f"{renew} WHERE {_row_place('old')};",
        f"AFTER UPDATE OF writer, number ON main.rows WHEN NOT ({same_key})": f"{renew}, id = new.writer, "
        f"number = new.number WHERE {_row_place('old')};",
        "AFTER DELETE ON main.rows": f"{check} DELETE FROM sums WHERE {_row_place('old')};",
    }
    for part in SMALL_TABLES:
        check = f"{refuse} {part.checksum('old')} IS NOT {part.stored('old')};"
        triggers |= {
            f"AFTER INSERT ON main.{part.table}": f"INSERT INTO sums VALUES({part.number}, new.{part.columns[0]}, 0, "
            f"{part.checksum('new')}, 0);",
            f"AFTER UPDATE OF {', '.join(part.columns)} ON main.{part.table}": f"{check} UPDATE sums SET sum = "
            f"{part.checksum('new')} WHERE {part.place('old')};",
            f"AFTER DELETE ON main.{part.table}": f"{check} DELETE FROM sums WHERE {part.place('old')};",
        }
    db.execute(f"CREATE TEMP VIEW new_rows AS SELECT {', '.join(f'0 AS {each}' for each in (*columns, 'sum'))}")
    for number, (event, body) in enumerate(triggers.items()):
        db.execute(f"CREATE TEMP TRIGGER keep_{number} {event} BEGIN {body} END")


def are_current(db: sqlite3.Connection) -> bool:
    """Tell whether the file has checksums, and no earlier release has written to it since."""
    has_table = db.execute("SELECT 1 FROM sqlite_master WHERE name = 'digests'").fetchone()
    return has_table is not None and digest_of(db, FOREIGN_WRITES) == 0


def _compute_all(db: sqlite3.Connection) -> None:
    for each in ("TRIGGER writer_comes", "TRIGGER writer_goes", "TABLE sums", "TABLE digests"):
        db.execute(f"DROP {each.replace(' ', ' IF EXISTS ')}")
    run_script(db, TABLES)
    db.execute(f"INSERT INTO sums SELECT {ROWS}, writer, number, {_row_checksum('r')}, {_local('r')} FROM rows r")
    for part in SMALL_TABLES:
        db.execute(
            f"INSERT INTO sums SELECT {part.number}, {part.columns[0]}, 0, {part.checksum('t')}, 0 FROM {part.table} t"
        )
    titles = {FOREIGN_WRITES: "writes of earlier releases", ROWS: "rows"} | {
        part.number: part.table for part in SMALL_TABLES
    }
    digests = dict.fromkeys(titles, 0)
    for number, found in db.execute("SELECT part, sum FROM sums"):
        if found == UNREADABLE:
            raise DamagedError("a row has a field of the wrong type")
        digests[number] ^= found
    db.executemany("INSERT INTO digests VALUES(?, ?, ?)", [(each, titles[each], digests[each]) for each in titles])


def _read_version(db: sqlite3.Connection) -> int:
    if are_current(db):
        return 2
    return 1 if db.execute("SELECT 1 FROM rows LIMIT 1").fetchone() else 0


SCHEMA: Final = Schema(
    "the checksums of names", 2, _compute_all, {1: Migration(_compute_all, 0.25)}, _read_version, lambda _db, _to: None
)
"""Version 1 has rows without current checksums. `user_version` counts only the versions of schema.py."""
