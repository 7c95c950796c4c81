"""`Index`: the connections to `index.db` and every question asked of it. It changes nothing; see transaction.py.

One connection writes and checkpoints; three only read: one for single blocks, one for long lists and scans, and one
that the reading threads share. So a read never waits for a write or for another's hundred thousand keys.
"""

from __future__ import annotations

import json
import sqlite3
import threading
from collections.abc import AsyncIterator, Awaitable, Iterable, Sequence
from functools import lru_cache, partial
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeAlias, cast

import numpy as np

from ralnode.api import BlockKey, Keys, StorageError
from ralnode.api.database import remedy_for
from ralnode.api.disk_errors import describe, is_damage
from ralnode.api.limits import BLOCK_BYTES_MAX
from ralnode_storage_sqlite import schema
from ralnode_storage_sqlite.disk import Stamp
from ralnode_storage_sqlite.faults import DiskHealth, UnreadableError
from ralnode_storage_sqlite.threads import Threads

Row: TypeAlias = tuple[Any, ...]

KEYS_PER_QUERY: Final = 1000
"""Long lists go in pieces of about a millisecond, so that other questions come in between."""


RANGES_PER_QUERY: Final = 400
FEW_KEYS: Final = 64
"""So many are looked up in a reading thread."""
SHORT_BYTES: Final = 8
_JOINS_BYTES: Final = sqlite3.sqlite_version_info >= (3, 40)
"""SQLite 3.34 ends a concatenation at its first zero byte."""
_KINDS: Final = ("until > 0 AND file > 0", "file < 0", "until <= 0 AND file > 0")
"""The conditions for `Entry.kind` 1, 2 and 3."""
_AFTER: Final = (
    "SELECT p.key, p.file, p.offset, k.length, k.file = p.file AND k.offset = p.offset "
    "FROM blocks p INDEXED BY blocks_by_place LEFT JOIN blocks k ON k.key = +p.key "
    "WHERE (p.file, p.offset) > (?, ?) ORDER BY p.file, p.offset LIMIT ?"
)
"""SQLite's own join passes over an entry whose row it cannot find."""
_QUARANTINED: Final = (
    "SELECT id, key, file, offset, length FROM quarantine AS bad WHERE id > ? AND key != x''"
    " AND NOT EXISTS (SELECT 1 FROM blocks WHERE key = bad.key)"
    " AND (file > 0 OR EXISTS (SELECT 1 FROM linked_files WHERE id = -bad.file)) ORDER BY id LIMIT ?"
)


class IndexDamagedError(StorageError):
    """The index seems to be corrupt. `DiskHealth` has been told."""


class Place(NamedTuple):
    """Where a block's data lie: `file` is a segment's id, or the negated id of a linked file."""

    file: int
    offset: int
    length: int

    @property
    def is_linked(self) -> bool:
        return self.file < 0


class Entry(NamedTuple):
    """A block as the index knows it; `until`: see cache.py."""

    place: Place
    until: int

    @property
    def kind(self) -> int:
        """1 for cache, 2 for a block in a linked file, 3 for a copy."""
        return 2 if self.place.is_linked else 1 if self.until > 0 else 3


class LinkedFile(NamedTuple):
    id: int
    path: bytes
    stamp: Stamp


class SegmentRow(NamedTuple):
    id: int
    end: int
    live_count: int
    live_bytes: int
    punched_bytes: int


class _Reading:
    """A connection that only reads. Its methods block, and may be called from any thread."""

    def __init__(self) -> None:
        self._connection: sqlite3.Connection | None = None
        self._lock = threading.Lock()

    def open(self, path: Path) -> None:
        self._connection = schema.connect(path, read_only=True)

    def close(self) -> None:
        with self._lock:
            connection, self._connection = self._connection, None
            if connection is not None:
                connection.close()

    def rows(self, sql: str, parameters: Sequence[Any]) -> list[Row]:
        with self._lock:
            if self._connection is None:
                raise StorageError("cannot read from the store: it is not open.")
            return self._connection.execute(sql, parameters).fetchall()


class Index:
    """Open it, ask, close it. All methods raise StorageError when SQLite cannot read its own file."""

    def __init__(self, path: Path, threads: Threads, faults: DiskHealth) -> None:
        self.path = path
        self.has_failed = False
        """Whether SQLite has complained since the start."""
        self._threads = threads
        self._faults = faults
        self._writer: sqlite3.Connection | None = None
        self._lookups, self._scans, self._shared = _Reading(), _Reading(), _Reading()

    # --- life

    async def open(self) -> None:
        """The tables are there (recovery.py). The writer comes first: it alone may recover the WAL."""
        self._writer = await self._threads.sync(schema.connect, self.path)
        for reading in (self._lookups, self._scans, self._shared):
            await self._threads.write(reading.open, self.path)

    async def close(self) -> None:
        """Readers first, so that the last to close, which checkpoints, is the writer."""
        for reading in (self._lookups, self._scans, self._shared):
            await self._threads.sync(reading.close)
        if self._writer is not None:
            await self._threads.sync(self._writer.close)
        self._writer = None

    @property
    def writer(self) -> sqlite3.Connection:
        """For commits alone, in their thread."""
        if self._writer is None:
            raise StorageError("the store is not open. Nothing was changed.")
        return self._writer

    def _damaged(self, what: str, *, is_proven: bool) -> IndexDamagedError:
        self.has_failed = self._faults.is_index_suspect = True
        self._faults.is_index_inconsistent |= is_proven
        return IndexDamagedError(f"{self.path} {what}. No block was deleted. {self._faults.index_remedy}.")

    def _query(self, reading: _Reading, sql: str, parameters: Sequence[Any]) -> list[Row]:
        try:
            return reading.rows(sql, parameters)
        except sqlite3.Error as error:
            if is_damage(error):
                raise self._damaged("cannot be read properly", is_proven=False) from error
            self.has_failed = True
            raise UnreadableError(f"index.db: {describe(error)}", remedy_for(error)) from error
        except MemoryError as error:  # which is how Python reports SQLITE_NOMEM
            raise UnreadableError("index.db: out of memory", "Give the node more memory") from error

    def _rows(self, reading: _Reading, sql: str, parameters: Sequence[Any] = ()) -> Awaitable[list[Row]]:
        run = self._threads.look_up if reading is self._lookups else self._threads.scan
        return run(partial(self._query, reading, sql, parameters))

    # --- a few blocks, in a reading thread: each trip to another thread costs more than such a question

    def few_entries(self, keys: Sequence[BlockKey]) -> dict[BlockKey, Entry]:
        """As `entries`, for up to FEW_KEYS. Blocking."""
        rows = self._rows_now(_by_key_sql("file, offset, length, until", len(keys)), keys)
        return {row[0]: Entry(Place(*row[1:4]), row[4]) for row in rows}

    def find_few(self, ranges: Sequence[bytes]) -> list[BlockKey]:
        """As `find`, for up to RANGES_PER_QUERY. Blocking."""
        return [row[0] for row in self._rows_now(_find_sql(len(ranges) // 2), ranges)]

    def first_from(self, key: BlockKey) -> BlockKey | None:
        """Blocking."""
        rows = self._rows_now("SELECT min(key) FROM blocks WHERE key >= ?", (key,))
        return cast("BlockKey | None", rows[0][0])

    def _rows_now(self, sql: str, parameters: Sequence[Any]) -> list[Row]:
        return self._query(self._shared, sql, parameters)

    # --- blocks

    async def places(self, keys: Sequence[BlockKey]) -> dict[BlockKey, Place]:
        """Where the blocks lie that are held; few keys, answered at once."""
        return {key: entry.place for key, entry in (await self.entries(keys)).items()}

    async def entries(self, keys: Sequence[BlockKey]) -> dict[BlockKey, Entry]:
        """As `places`, with what they are held as."""
        rows = self._by_key(self._lookups, "file, offset, length, until", keys)
        return {row[0]: Entry(Place(*row[1:4]), row[4]) async for row in rows}

    async def kinds(self, keys: Sequence[BlockKey]) -> list[int]:
        """Return for up to KEYS_PER_QUERY keys 0 if the block is not held, and else its `Entry.kind`."""
        kinds = [0] * len(keys)
        (row,) = await self._rows(self._scans, _kinds_sql(len(keys)), keys)
        for kind, positions in enumerate(row, 1):
            for position in json.loads(f"[{positions or ''}]"):
                kinds[position] = kind
        return kinds

    async def _by_key(self, connection: _Reading, columns: str, keys: Sequence[BlockKey]) -> AsyncIterator[Row]:
        for piece in pieces(keys, KEYS_PER_QUERY):
            for row in await self._rows(connection, _by_key_sql(columns, len(piece)), piece):
                yield row

    async def find(self, ranges: Sequence[bytes]) -> list[BlockKey]:
        """The blocks between each two of these: from the first on, before the second."""
        found: list[BlockKey] = []
        for piece in pieces(ranges, 2 * RANGES_PER_QUERY):
            found += [row[0] for row in await self._rows(self._scans, _find_sql(len(piece) // 2), piece)]
        return found

    async def short_keys(self, head: bytes, key_bytes: int, first: BlockKey, behind: BlockKey) -> list[Keys]:
        """Return the short keys of the cache, the linked blocks and the copies in a range of keys with one head."""
        joined = "CAST(group_concat(key, '') FILTER (WHERE {}) AS BLOB)"
        if not _JOINS_BYTES:
            joined = "group_concat(hex(key), '') FILTER (WHERE {})"
        sql = f"SELECT {', '.join(map(joined.format, _KINDS))} FROM blocks WHERE key >= ? AND key < ?"  # noqa: S608
        (row,) = await self._rows(self._scans, sql, (first, behind))
        layout = np.dtype({"names": ["short"], "formats": [">u8"], "offsets": [len(head)], "itemsize": key_bytes})
        packed = (bytes.fromhex(each) if isinstance(each, str) else each or b"" for each in row)
        try:
            return [np.frombuffer(each, layout)["short"].astype(np.uint64) for each in packed]
        except ValueError:
            raise self._damaged("has a key of the wrong length", is_proven=True) from None

    async def keys_from(self, key: BlockKey, limit: int) -> list[BlockKey]:
        rows = await self._rows(self._scans, "SELECT key FROM blocks WHERE key >= ? ORDER BY key LIMIT ?", (key, limit))
        return [row[0] for row in rows]

    async def after(self, place: Place, limit: int) -> list[tuple[BlockKey, Place]]:
        """Return the next blocks in the order of (file, offset). Raises IndexDamagedError if one is elsewhere by its key."""
        rows = await self._rows(self._scans, _AFTER, (place.file, place.offset, limit))
        if not all(row[4] for row in rows):
            raise self._damaged("contradicts itself", is_proven=True)
        return [(row[0], Place(*row[1:4])) for row in rows]

    async def in_file(self, file: int, limit: int, from_end: int = 0) -> list[tuple[BlockKey, Place]]:
        """Blocks of one file, in order; with `from_end` only those that reach beyond that offset."""
        sql = "SELECT key, file, offset, length FROM blocks WHERE file = ? AND offset + length > ? ORDER BY offset LIMIT ?"
        rows = await self._rows(self._scans, sql, (file, from_end or -1, limit))
        return [(row[0], Place(*row[1:])) for row in rows]

    async def overlapping(self, file: int, start: int, end: int) -> dict[BlockKey, Place]:
        """Return the blocks that have bytes in this range of a file."""
        sql = "SELECT key, file, offset, length FROM blocks WHERE file = ? AND offset > ? AND offset < ? AND offset + length > ?"
        rows = await self._rows(self._lookups, sql, (file, start - BLOCK_BYTES_MAX, end, start))
        return {row[0]: Place(*row[1:]) for row in rows}

    # --- files

    async def linked_files(self, ids: Iterable[int]) -> dict[int, LinkedFile]:
        found: dict[int, LinkedFile] = {}
        for piece in pieces(list(ids), KEYS_PER_QUERY):
            sql = f"SELECT {_LINKED_COLUMNS} FROM linked_files WHERE id IN ({_marks(len(piece))})"  # noqa: S608
            found.update((row[0], _linked_file(row)) for row in await self._rows(self._lookups, sql, piece))
        return found

    async def linked_files_after(self, file_id: int, limit: int) -> list[LinkedFile]:
        sql = f"SELECT {_LINKED_COLUMNS} FROM linked_files WHERE id > ? ORDER BY id LIMIT ?"  # noqa: S608
        return [_linked_file(row) for row in await self._rows(self._scans, sql, (file_id, limit))]

    async def linked_file_at(self, path: bytes) -> LinkedFile | None:
        sql = f"SELECT {_LINKED_COLUMNS} FROM linked_files WHERE path = ?"  # noqa: S608
        rows = await self._rows(self._lookups, sql, (path,))
        return _linked_file(rows[0]) if rows else None

    async def segments(self) -> list[SegmentRow]:
        sql = "SELECT id, end, live_count, live_bytes, punched_bytes FROM segments ORDER BY id"
        return [SegmentRow(*row) for row in await self._rows(self._scans, sql)]

    async def last_segment_id(self) -> int:
        """The highest ever used, of segments long gone too."""
        rows = await self._rows(self._scans, "SELECT seq FROM sqlite_sequence WHERE name = 'segments'")
        return rows[0][0] if rows else 0

    async def dead(self, limit: int) -> list[Place]:
        """Records whose bytes are still to be given back."""
        rows = await self._rows(self._scans, "SELECT segment, offset, length FROM dead LIMIT ?", (limit,))
        return [Place(*row) for row in rows]

    # --- damaged blocks, whose bytes are kept for a later repair

    async def damaged_segments(self) -> set[int]:
        return {row[0] for row in await self._rows(self._scans, "SELECT DISTINCT file FROM quarantine WHERE file > 0")}

    async def replaced(self, limit: int) -> list[BlockKey]:
        """Blocks that were found damaged and are owned again."""
        sql = "SELECT DISTINCT key FROM quarantine JOIN blocks USING (key) WHERE blocks.file > 0 LIMIT ?"
        return [row[0] for row in await self._rows(self._scans, sql, (limit,))]

    async def quarantined(self, after_id: int, limit: int) -> list[tuple[int, BlockKey, Place]]:
        """Return the next quarantine rows whose blocks have not been stored again, and whose bytes may still be on disk."""
        rows = await self._rows(self._scans, _QUARANTINED, (after_id, limit))
        return [(row[0], row[1], Place(*row[2:])) for row in rows]

    # --- the rest

    async def cached(self) -> list[tuple[int, int]]:
        """The bytes of cache by `until`."""
        return [
            tuple(row)
            for row in await self._rows(
                self._scans, "SELECT until, sum(length) FROM blocks WHERE until > 0 GROUP BY until"
            )
        ]

    async def meta(self) -> dict[str, Any]:
        return dict(await self._rows(self._scans, "SELECT name, value FROM meta"))

    async def generation(self) -> schema.Generation:
        return schema.Generation.of(await self.meta())

    async def page_count(self) -> int:
        return int((await self._rows(self._scans, "PRAGMA page_count"))[0][0])

    async def state(self, prefix: bytes) -> dict[bytes, bytes]:
        sql, parameters = "SELECT name, document FROM state WHERE name >= ?", [prefix]
        if (end := _behind(prefix)) is not None:
            sql, parameters = f"{sql} AND name < ?", [prefix, end]
        return dict(await self._rows(self._lookups, sql, parameters))


_LINKED_COLUMNS: Final = "id, path, size, mtime_ns, inode"


def _linked_file(row: Row) -> LinkedFile:
    return LinkedFile(row[0], row[1], Stamp(*row[2:]))


def pieces(items: Sequence[Any], size: int) -> Iterable[Sequence[Any]]:
    return (items[start : start + size] for start in range(0, len(items), size))


def _marks(count: int) -> str:
    return ",".join("?" * count)


def _by_key_sql(columns: str, count: int) -> str:
    return f"SELECT key, {columns} FROM blocks WHERE key IN ({_marks(count)})"  # noqa: S608


@lru_cache(maxsize=8)
def _kinds_sql(count: int) -> str:
    """One row, with the positions of the keys of each kind: every row fetched would have to wait for the interpreter's lock."""
    values = ",".join(f"({position},?)" for position in range(count))
    columns = ", ".join(f"group_concat(column1) FILTER (WHERE {kind})" for kind in _KINDS)
    return f"SELECT {columns} FROM (VALUES {values}) CROSS JOIN blocks ON key = column2"  # noqa: S608


def _behind(prefix: bytes) -> bytes | None:
    """The first name that no longer starts with `prefix`; None if there is none."""
    stem = prefix.rstrip(b"\xff")
    return stem[:-1] + bytes([stem[-1] + 1]) if stem else None


def _find_sql(count: int) -> str:
    marks = ",".join(["(?,?)"] * count)
    return f"WITH wanted(first, behind) AS (VALUES {marks}) SELECT key FROM wanted CROSS JOIN blocks ON key >= first AND key < behind"  # noqa: S608
