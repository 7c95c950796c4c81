"""The tables of `index.db`, their migrations, and `connect`, which opens the file with the store's settings.

In the table `blocks`, `file` is a segment's id when positive, and the negated id of a linked file when negative.
`offset` is where the block's data begins. `until` tells replicas from cache (cache.py); its default, 0, marks a
replica. `checksum` is NULL unless a large block has one (ralnode/dag/_checksums.py). A block takes about 130 bytes of the
index, and 60 more while it is cache.
"""

from __future__ import annotations

import os
import secrets
import sqlite3
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, Final, NamedTuple, Protocol

from ralnode.disk.database import database_uri
from ralnode.disk.disk_errors import is_full
from ralnode.disk.migrations import Migration, Schema, migrate

SCHEMA_VERSION: Final = 2

PAGE_BYTES: Final = 4096
FRAME_BYTES: Final = PAGE_BYTES + 24
"""The size of one page in the WAL, with its frame header."""
BLOCK_ROW_BYTES: Final = 130
"""The size of a row of `blocks` with its entry in `blocks_by_place`, when pages are three quarters full."""
CACHE_ROW_BYTES: Final = 60
"""The size of an entry in the index `cache`."""

_CACHE_INDEX: Final = "CREATE INDEX cache ON blocks(until, file * 512 + (offset >> 21), key, length) WHERE until > 0"
"""The index that gives the order of eviction. It is sorted by key within each 2 MiB of a segment, so few pages are
touched both by blocks that are stored together and by blocks that become replicas in key order.
"""

CREATE: Final = (
    "CREATE TABLE meta(name TEXT PRIMARY KEY, value) WITHOUT ROWID",
    # `end` is the length of the file up to its last indexed record; what lies behind is read at start (recovery.py).
    "CREATE TABLE segments(id INTEGER PRIMARY KEY AUTOINCREMENT, end INTEGER NOT NULL, live_count INTEGER NOT NULL,"
    " live_bytes INTEGER NOT NULL, punched_bytes INTEGER NOT NULL)",
    "CREATE TABLE linked_files(id INTEGER PRIMARY KEY AUTOINCREMENT, path BLOB NOT NULL UNIQUE,"
    " size INTEGER NOT NULL, mtime_ns INTEGER NOT NULL, inode INTEGER NOT NULL)",
    "CREATE TABLE blocks(key BLOB PRIMARY KEY, file INTEGER NOT NULL, offset INTEGER NOT NULL,"
    " length INTEGER NOT NULL, until INTEGER NOT NULL DEFAULT 0) WITHOUT ROWID",
    "CREATE INDEX blocks_by_place ON blocks(file, offset)",
    _CACHE_INDEX,
    # Deleted records whose holes are still to be punched.
    "CREATE TABLE dead(segment INTEGER NOT NULL, offset INTEGER NOT NULL, length INTEGER NOT NULL,"
    " PRIMARY KEY(segment, offset)) WITHOUT ROWID",
    "CREATE TABLE quarantine(id INTEGER PRIMARY KEY AUTOINCREMENT, key BLOB NOT NULL, file INTEGER NOT NULL,"
    " offset INTEGER NOT NULL, length INTEGER NOT NULL, reason TEXT NOT NULL, found_unix_ms INTEGER NOT NULL)",
    "CREATE TABLE state(name BLOB NOT NULL UNIQUE, document BLOB NOT NULL)",
)


class Generation(NamedTuple):
    """The identity and age of an index. It is noted beside the segments (store_dir.py) before any of their bytes are
    freed, so that an older or foreign index is recognised.
    """

    lineage: str
    """A random id, chosen when the index was created."""
    removals: int
    """A counter that grows whenever blocks are removed or moved."""

    @classmethod
    def of(cls, meta: Mapping[str, Any]) -> Generation:
        """Read the generation from the table `meta`. An index without one gets a generation that matches no segments,
        which forces a rebuild.
        """
        return cls(meta.get("lineage", ""), meta.get("removals", 0))


class Announce(Protocol):
    def __call__(self, step: str, hint: str = "", /) -> None: ...


def _create(connection: sqlite3.Connection) -> None:
    for statement in CREATE:
        connection.execute(statement)
    _set_meta(connection, linked_count=0, linked_bytes=0, lineage=secrets.token_hex(8), removals=0, minutes=0)


def _add_cache_and_generation(connection: sqlite3.Connection) -> None:
    """Upgrade schema 1, where every block was a copy. No row is rewritten."""
    connection.execute("ALTER TABLE blocks ADD COLUMN until INTEGER NOT NULL DEFAULT 0")
    connection.execute("CREATE INDEX cache ON blocks(until, length) WHERE until > 0")
    _set_meta(connection, lineage=secrets.token_hex(8), removals=0, minutes=0, first_generation=1)


def reorder_cache(connection: sqlite3.Connection) -> None:
    """Replace the `cache` index of an earlier release, if there is room. Every release works with either."""
    if connection.execute("SELECT 1 FROM sqlite_schema WHERE sql = ?", (_CACHE_INDEX,)).fetchall():
        return
    try:
        connection.executescript(f"BEGIN IMMEDIATE; DROP INDEX cache; {_CACHE_INDEX}; COMMIT")
    except sqlite3.Error as error:
        connection.rollback()
        if not is_full(error):
            raise


def has_checksum_column(connection: sqlite3.Connection) -> bool:
    return ("blocks", "checksum") in columns(connection)


def add_checksum_column(connection: sqlite3.Connection) -> None:
    """Add the optional column for checksums, if there is room. No row is rewritten, and earlier releases ignore it."""
    if has_checksum_column(connection):
        return
    try:
        connection.execute("ALTER TABLE blocks ADD COLUMN checksum INTEGER")
    except sqlite3.Error as error:
        if not is_full(error):
            raise


def _set_meta(connection: sqlite3.Connection, **values: int | str) -> None:
    connection.executemany("INSERT OR REPLACE INTO meta VALUES(?, ?)", values.items())


def has_first_generation(connection: sqlite3.Connection) -> bool:
    """Tell whether the index comes fresh from schema 1, so that its segments cannot have noted a generation yet."""
    return bool(connection.execute("SELECT 1 FROM meta WHERE name = 'first_generation'").fetchall())


def end_first_generation(connection: sqlite3.Connection) -> None:
    """Record that the segments have noted this index's generation."""
    connection.execute("DELETE FROM meta WHERE name = 'first_generation'")


def generation(connection: sqlite3.Connection) -> Generation:
    return Generation.of(dict(connection.execute("SELECT name, value FROM meta")))


def owner(connection: sqlite3.Connection) -> str:
    """Return the peer id of the node whose documents the index holds, or ""."""
    # The query names the columns itself and decodes no other row, since either may be damaged.
    sql = "WITH pairs(name, value) AS (SELECT * FROM meta) SELECT value FROM pairs WHERE name = 'owner'"
    rows = connection.execute(sql).fetchall()
    return str(rows[0][0]) if rows else ""


def set_owner(connection: sqlite3.Connection, text: str) -> None:
    if owner(connection) != text:
        _set_meta(connection, owner=text)


class GarbledError(sqlite3.DatabaseError):
    """Corruption of the index that SQLite does not report as such. `is_damage` recognises it by its code."""

    sqlite_errorcode = sqlite3.SQLITE_CORRUPT


@contextmanager
def _reading_schema() -> Iterator[None]:
    """Raise GarbledError if SQLite's error message quotes bytes of a damaged schema that Python cannot decode."""
    try:
        yield
    except UnicodeDecodeError as error:
        raise GarbledError("its schema is malformed") from error


def columns(connection: sqlite3.Connection) -> set[tuple[str, str]]:
    """Return the table and the name of every column."""
    with _reading_schema():
        return set(connection.execute("SELECT t.name, c.name FROM sqlite_schema t, pragma_table_info(t.name) c"))


def check_layout(connection: sqlite3.Connection) -> None:
    """Raise GarbledError if a prepared index lacks a column or a row of `meta` that a new index has."""
    meta_rows = "SELECT name, typeof(value) FROM meta"
    with closing(sqlite3.connect(":memory:")) as new:
        _create(new)
        if columns(new) - columns(connection) or set(new.execute(meta_rows)) - set(connection.execute(meta_rows)):
            raise GarbledError("its layout is not the expected one")


def version(connection: sqlite3.Connection) -> int:
    """Return the schema version, or 0 for a file without tables. Raise GarbledError if it has tables but no version."""
    if not (found := columns(connection)):
        return 0
    if {("meta", "name"), ("meta", "value")} <= found:
        for (number,) in connection.execute("SELECT value FROM meta WHERE name = 'schema'").fetchall():
            if str(number).isdecimal() and int(number):
                return int(number)
    raise GarbledError("it has no schema version")


SCHEMA: Final = Schema(
    "storage",
    SCHEMA_VERSION,
    _create,
    {1: Migration(_add_cache_and_generation)},
    read_version=version,
    write_version=lambda connection, number: _set_meta(connection, schema=number),
)


def prepare(connection: sqlite3.Connection, path: Path, announce: Callable[[str], None] = lambda _line: None) -> None:
    """Create or upgrade the tables. Raises StorageError if they are newer, or the disk is too full to upgrade them."""
    migrate(connection, path, SCHEMA, announce)


def make_file(path: Path) -> None:
    """Create the index file if it is missing, readable by its owner alone, since it holds the node's documents. SQLite
    gives the WAL the same permissions.
    """
    if not path.exists():
        os.close(os.open(path, os.O_WRONLY | os.O_CREAT, 0o600))


def connect(path: Path, *, read_only: bool = False) -> sqlite3.Connection:
    """Open a connection in autocommit mode, without automatic checkpoints. Only the writing connection may checkpoint:
    SQLite before 3.51.3 can lose commits when two connections write or checkpoint at the same instant.
    """
    make_file(path)
    connection = sqlite3.connect(
        database_uri(path), uri=True, isolation_level=None, timeout=5, check_same_thread=False, cached_statements=128
    )
    try:
        connection.execute("PRAGMA wal_autocheckpoint = 0")  # the writer does it itself, after it has answered
        if read_only:
            connection.execute("PRAGMA query_only = ON")
        else:
            with _reading_schema():
                connection.execute("PRAGMA journal_mode = WAL")
            connection.execute("PRAGMA synchronous = FULL")
            connection.execute("PRAGMA secure_delete = ON")  # builds of SQLite differ in their default
            connection.execute("PRAGMA cache_size = -6144")  # KiB; a larger transaction writes its pages repeatedly
    except BaseException:
        connection.close()
        raise
    return connection
