"""Verifies `names.db` against its schema, checksums and digests.

`Table` runs these checks when it opens the file, `NamespaceDb.check` runs them in the background, and sync/delta_encoder.py
uses some before it sends a delta. The checks block, and raise DamagedError or sqlite3.Error.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Iterator
from contextlib import closing
from functools import cache
from typing import Any, Final

from ralnode.disk.disk_errors import is_damage
from ralnode.disk.migrations import read_user_version
from ralnode.namespace.integrity import checksums
from ralnode.namespace.integrity.checksums import (
    ROW_FIELDS,
    ROWS,
    SMALL_TABLES,
    STORED,
    DamagedError,
    SmallTable,
    digest_of,
    row_checksum,
)
from ralnode.namespace.model import link_index, schema, state_index
from ralnode.namespace.model.rows import Runs

_OPTIONAL_INDEXES: Final = {state_index.NAME: state_index.STATEMENT, link_index.NAME: link_index.STATEMENT}
_DAMAGE_TEXTS: Final = ("checksum", "user-defined function")
"""Parts of the error messages that the checksum triggers and SQL functions cause."""
_TOTALS: Final = """
SELECT 1 FROM entries e WHERE (file_count, size_bytes) IS NOT (
    SELECT count(*), coalesce(sum(size), 0) FROM rows WHERE entry = e.id AND shown IS NOT NULL AND kind != 3) LIMIT 1
"""


def damage_in(error: BaseException) -> DamagedError | None:
    """Return a DamagedError if the file's content caused an SQLite error, or else None. The message is escaped, since
    it may quote damaged bytes.
    """
    is_too_big = getattr(error, "sqlite_errorcode", 0) == sqlite3.SQLITE_TOOBIG
    is_known = is_damage(error) or is_too_big or isinstance(error, UnicodeDecodeError)
    if is_known or any(text in str(error) for text in _DAMAGE_TEXTS):
        return DamagedError(ascii(str(error)[:100])[1:-1])
    return None


def check_all(db: sqlite3.Connection) -> None:
    """Verify every page and record. If another connection may write, call this within a transaction."""
    check_structure(db)
    check_small_tables(db)
    writers = dict(db.execute("SELECT id, writer FROM writers"))
    rows = db.execute(f"SELECT writer, {', '.join(ROW_FIELDS)}, {STORED} FROM rows r")
    _compare(db, ROWS, "rows", ((row_checksum(writers.get(row[0]), *row[1:17]), row[17]) for row in rows))
    if db.execute(_TOTALS).fetchone():
        raise DamagedError("the totals of a folder are wrong")


def check_small_tables(db: sqlite3.Connection) -> None:
    """Check the schema and the small tables: all but the rows, at a cost that does not depend on them."""
    _check_schema(db, schema.TABLES + checksums.TABLES)
    for part in SMALL_TABLES:
        check_small_table(db, part)


def check_structure(db: sqlite3.Connection) -> None:
    """Check what needs no checksums: the schema, the pages, and that each index agrees with its table."""
    _check_schema(db, schema.TABLES)
    (found,) = db.execute("PRAGMA main.integrity_check(1)").fetchone()
    if found != "ok":
        raise DamagedError(found.splitlines()[-1])


def check_side_tables(db: sqlite3.Connection) -> None:
    """Check the definitions of the checksums' tables, if the file has them, before anything is read from them."""
    if db.execute("SELECT 1 FROM sqlite_master WHERE name = 'digests'").fetchone():
        _check_schema(db, schema.TABLES + checksums.TABLES)


def check_version(db: sqlite3.Connection) -> None:
    """Raise DamagedError if the schema version is one flipped bit away from ours. A later release's file passes, since
    its tables differ too.
    """
    is_near = (read_user_version(db) % 2**32 ^ schema.VERSION).bit_count() == 1
    if not is_near:
        return
    required = frozenset(each for each in _definitions(db) if each[1] not in _OPTIONAL_INDEXES)
    if required in (_expected(schema.TABLES), _expected(schema.TABLES + checksums.TABLES)):
        raise DamagedError("its version is wrong")


def check_small_table(db: sqlite3.Connection, part: SmallTable) -> None:
    """Check that one table has all its records, and each as it was written."""
    found = db.execute(f"SELECT {', '.join(part.columns)}, {part.stored('t')} FROM {part.table} t")
    _compare(db, part.number, part.table, ((checksums.checksum(*each[:-1]), each[-1]) for each in found))


def writers_with_rows(db: sqlite3.Connection) -> Iterator[int]:
    """Yield the local ids of the writers that have rows, in ascending order and with one lookup for each."""
    last = 0
    while found := db.execute("SELECT writer FROM rows WHERE writer > ? ORDER BY writer LIMIT 1", (last,)).fetchone():
        if type(found[0]) is not int or found[0] <= last:
            raise DamagedError("a row has a wrong writer")
        (last,) = found
        yield last


def remaining_numbers(db: sqlite3.Connection) -> dict[int, list[int]]:
    """Return the numbers of each writer's rows as packed `Runs`, by the writer's local id. Raises DamagedError unless all
    rows together match the digest.
    """
    digest = 0

    def numbers(writer: int) -> Iterator[int]:
        nonlocal digest
        last = 0
        for number, stored in db.execute(f"SELECT number, {STORED} FROM rows r WHERE writer = ? ORDER BY 1", (writer,)):
            if type(stored) is not int or number <= last:
                raise DamagedError("a row has a wrong number")
            digest, last = digest ^ stored, number
            yield number

    remaining = {writer: Runs.pack(numbers(writer)) for writer in writers_with_rows(db)}
    if digest != digest_of(db):
        raise DamagedError("rows are missing")
    return remaining


def count_rows(db: sqlite3.Connection, writer: int, after: int) -> int:
    """Return how many rows a writer should have above a number, going by the checksums."""
    query = f"SELECT count(*) FROM sums WHERE part = {ROWS} AND id = ? AND number > ?"
    return int(db.execute(query, (writer, after)).fetchone()[0])


def _compare(db: sqlite3.Connection, part: int, title: str, sums: Iterable[tuple[int, Any]]) -> None:
    digest = 0
    for computed, stored in sums:
        if computed != stored:
            raise DamagedError(f"one of its {title} does not match its checksum")
        digest ^= computed
    if digest != digest_of(db, part):
        raise DamagedError(f"its {title} do not match their digest")


def _check_schema(db: sqlite3.Connection, script: str) -> None:
    definitions = _definitions(db)
    optional = [(name, statement) for _, name, *_, statement in definitions if name in _OPTIONAL_INDEXES]
    is_index_altered = any(statement != _OPTIONAL_INDEXES[name] for name, statement in optional)
    if is_index_altered or not _expected(script) <= definitions:
        raise DamagedError("its schema is wrong")


def _definitions(db: sqlite3.Connection) -> frozenset[tuple[Any, ...]]:
    return frozenset(db.execute("SELECT type, name, tbl_name, sql FROM sqlite_master"))


@cache
def _expected(script: str) -> frozenset[tuple[Any, ...]]:
    with closing(sqlite3.connect(":memory:")) as db:
        db.executescript(script)
        return _definitions(db)
