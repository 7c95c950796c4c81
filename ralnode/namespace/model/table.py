"""`Table` is one SQLite connection to `names.db`, with the basic lookups of rows, writers and `meta` values.

Every `Row` is verified against its checksum as it is read. schema.py describes the tables. Rows are changed by
write/batch.py and sync/merge.py, within the transactions of `NamespaceStore`.

The methods that take SQL are for this package alone. Other code calls a named query, here or in query/.
"""

from __future__ import annotations

import sqlite3
import weakref
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from ralnode.api import LocalError
from ralnode.disk.database import checkpoint_old_wal, database_uri
from ralnode.disk.migrations import migrate
from ralnode.engine.cluster.trusted_time import Ages
from ralnode.namespace.integrity import checksums
from ralnode.namespace.integrity.checksums import STORED, DamagedError, row_checksum
from ralnode.namespace.integrity.verification import (
    check_all,
    check_side_tables,
    check_small_tables,
    check_structure,
    check_version,
    damage_in,
)
from ralnode.namespace.model import link_index, state_index
from ralnode.namespace.model.change_log import ChangeLog
from ralnode.namespace.model.lookup_cache import LookupCache
from ralnode.namespace.model.rows import KINDS, Content, Dot, Kind, Row, Writer, split
from ralnode.namespace.model.schema import SCHEMA as SCHEMA
from ralnode.namespace.model.undo_log import UndoLog
from ralnode.namespace.model.value_lists import value_list
from ralnode.namespace.model.vector_cache import VectorCache
from ralnode.namespace.renames.heard_moves import HeardMoves
from ralnode.util.folders import joined
from ralnode.vectors.version_vector import VersionVector

if TYPE_CHECKING:
    from ralnode.namespace.renames.records import CachedMoves

FILE: Final = "names.db"
MEMORY: Final = ":memory:"
WAL_BYTES_KEPT: Final = 4200 * 1024
"""The size to which the WAL is trimmed: a little more than SQLite fills before a checkpoint."""
COLUMNS: Final = (
    "r.writer, r.number, r.parent, r.name, r.kind, r.root, r.size, r.dag, r.leaves, r.leaf_bytes, r.interiors, r.interior_bytes, "
    f"r.facts, r.born, r.ended, r.until, r.beside, {STORED}"
)
"""The columns of `rows r` and its stored checksum, in the order that `Table.row` expects."""
BELOW: Final = "(r.parent = :path OR (r.parent > :path || '/' AND r.parent < :path || '0'))"
"""Selects the rows below the folder `:path`. The range ends at "0" because that character follows "/"."""
EVERYWHERE: Final = "(:path = :path)"
"""A condition that is always true. It replaces `BELOW` for the whole pool, and takes the same parameter."""
SUBTREE: Final = f"r.parent >= :path AND r.parent < :path || '0' AND {BELOW}"
"""`BELOW` as a single index range, so that rows come in index order."""
_SCRATCH: Final = (
    "changed(writer INTEGER, number INTEGER, PRIMARY KEY(writer, number)) WITHOUT ROWID",
    "chosen(writer INTEGER, number INTEGER, root BLOB, born INTEGER, ended INTEGER, step INTEGER, "
    "PRIMARY KEY(writer, number)) WITHOUT ROWID",
    "dropped(writer INTEGER, number INTEGER, PRIMARY KEY(writer, number)) WITHOUT ROWID",
    "moving(place INTEGER PRIMARY KEY, writer INTEGER, number INTEGER, shown TEXT)",
    "sizes(root BLOB PRIMARY KEY, size INTEGER) WITHOUT ROWID",
    "joined(writer INTEGER, number INTEGER, born INTEGER, ended INTEGER, until INTEGER, beside INTEGER, is_erased INTEGER)",
    "touched(parent TEXT, name TEXT, PRIMARY KEY(parent, name)) WITHOUT ROWID",
)
"""Temporary tables for the rows that one change works on. Beyond 2 MB SQLite keeps them in a file."""
_COMMON_CONTENTS: Final = (
    "TEMP TABLE common(id INTEGER PRIMARY KEY, root BLOB UNIQUE)",
    "TEMP TABLE common_rows(writer INTEGER, number INTEGER, content INTEGER, entry INTEGER, rank INTEGER, ended INTEGER, "
    "is_shown INTEGER, copies INTEGER, priority INTEGER, PRIMARY KEY(writer, number)) WITHOUT ROWID",
    "INDEX common_by_rank ON common_rows(content, rank, entry, writer DESC, number DESC)",
    "INDEX common_by_entry ON common_rows(content, entry, rank, writer DESC, number DESC)",
    "INDEX common_by_end ON common_rows(content, ended) WHERE is_shown = 0",
    "TEMP TABLE common_pending(writer INTEGER, number INTEGER, facts BLOB)",
    "TEMP TABLE common_stamp(id INTEGER PRIMARY KEY, stamp INTEGER)",
)
"""The temporary tables of common_contents.py."""
_SHOWN_AT: Final = f"SELECT {COLUMNS} FROM rows r WHERE r.parent = ? AND r.shown = ? LIMIT 1"
_ANY_BELOW: Final = (
    "SELECT 1 FROM rows WHERE shown IS NOT NULL AND parent = :path UNION ALL "
    "SELECT 1 FROM rows WHERE shown IS NOT NULL AND parent >= :path || '/' AND parent < :path || '0' LIMIT 1"
)
_EVER_AT: Final = f"SELECT {COLUMNS} FROM rows r WHERE r.parent = ? AND r.name = ?"
_LIVE_UNDER_OWN_NAME: Final = (
    "rows r INDEXED BY by_shown WHERE r.parent = :parent AND r.shown = :name AND r.name = :name"
)
LIVE_BESIDE: Final = f"{state_index.in_states(state_index.LIVE)} AND r.parent = :parent AND r.name = :name"
"""Selects the live rows of a path that are not shown under its name: conflict copies and twins. Use it with
`Table.rows_by_state`.
"""
_ANY_SHOWN: Final = f"SELECT 1 FROM rows WHERE parent = :parent AND shown = :name UNION ALL {_ANY_BELOW}"


def within(path: str) -> tuple[str, dict[str, str]]:
    """Return the condition, and its values, for rows at or below a path. "" is the whole pool."""
    parent, name = split(path)
    where = f"((r.parent = :parent AND r.name = :name) OR {BELOW})" if path else "1"
    return where, {"parent": parent, "name": name, "path": path}


def _from_hex(text: str) -> bytes | None:
    """Decode hexadecimal digits for SQL, or return None for other text. SQLite has its own `unhex` only since 3.41."""
    try:
        return bytes.fromhex(text)
    except ValueError:
        return None


def _present_path(table: Table, parent: str, name: str, ended_ms: int) -> str:
    """Carry a row's path through the cached records of moves, for SQL; see renames/followed_rows.py."""
    path = joined(parent, name)
    return table.move_cache.moves.carry(path, ended_ms) if table.move_cache else path


class Table:
    """One connection to `names.db`, used by one thread at a time. Other connections may read while one writes."""

    def __init__(
        self,
        path: Path | str,
        *,
        is_reader: bool = False,
        defers_check: bool = False,
        report: Callable[[str], None] = lambda _line: None,
        vectors: VectorCache | None = None,
    ) -> None:
        """Open the database. Unless `is_reader`, also check the whole file and migrate it, passing progress lines to
        `report`.

        With `defers_check` and current checksums, checking the rows is left to the caller; see `is_checked`. Raises
        DamagedError, and LocalError if the file cannot be opened or is of a newer version.

        A reader should be given the `vectors` of the writing connection. Otherwise it reads all writers for each vector.
        """
        self.vectors = vectors or VectorCache()
        self.is_reader = is_reader
        self.is_checked = True
        """Whether no deferred `check_all` is outstanding. While one is, the node must send no delta and free no
        block.
        """
        self.ages: Callable[[int], Ages] = Ages
        """Maps the present date to an `Ages`. The default trusts that date; a node installs `ClockGuard.ages` instead."""
        self.folder = Path(path).parent
        self._wal = None if str(path) == MEMORY else Path(f"{path}-wal")
        try:
            if not is_reader and str(path) != MEMORY:
                Path(path).touch(0o600)  # others on this machine need not know what files there are
            self.db = sqlite3.connect(
                database_uri(path), uri=True, isolation_level=None, check_same_thread=False, cached_statements=256
            )
        except (sqlite3.Error, OSError) as error:
            raise LocalError(f"cannot open the table of names {path}: {error}") from error
        try:
            checksums.add_functions(self.db)
            self.db.create_function("from_hex", 1, _from_hex, deterministic=True)
            self.db.create_function("present_path", 3, partial(_present_path, weakref.proxy(self)))
            if not is_reader:
                self._prepare(Path(path), report, defers_check=defers_check)
            has_index = state_index.stored_statement(self.db) is not None
            self.rows_by_state = f"rows r INDEXED BY {state_index.NAME}" if has_index else "rows r"
            """The FROM clause for a condition of `state_index.in_states`."""
            self._page_bytes: int = self.db.execute("PRAGMA page_size").fetchone()[0]
            self.db.execute(f"PRAGMA cache_size = -{4096 if is_reader else 8192}")
        except (sqlite3.Error, UnicodeDecodeError) as error:
            self.db.close()
            what, damage = f"cannot open the table of names {path}", damage_in(error)
            raise DamagedError(damage.finding, what) if damage else LocalError(f"{what}: {error}") from error
        except LocalError:
            self.db.close()
            raise
        self.lookups = LookupCache(self.db)
        self._writers: dict[Writer, int] = {}
        self._writer_of: dict[int, Writer] = {}
        self.policy_cache: tuple[int, dict[str, dict[str, dict[str, int]]]] = (-1, {})
        """The cache of policy.py: a revision, and that revision's settings by top-level name and path."""
        self.move_cache: CachedMoves | None = None
        """The cache of renames/records.py."""
        self.heard_moves = HeardMoves()
        """The moves that running writers follow. A reader should be given those of the writing connection."""
        self.change_log = ChangeLog()
        """The paths that this connection has lately changed."""
        self.undo_log = UndoLog()
        self.usage_bounds: dict[str, int] = {}
        """An upper bound of the usage of each folder with a quota, so that few writes have to sum up its rows."""
        self.reserved_quota: dict[str, tuple[str, int]] = {}
        """The path and the bytes of each reservation (write/quota_reservations.py). Any thread may remove one."""
        self.row_count_cache: tuple[int, int] = (0, 0)
        """The cache of quota.py: the last count of rows, and the sum of the version vector at that time."""
        self.blank_deletions: tuple[int, int] | None = None
        """The cache of quota.py: the last count of blank deletions plus those admitted since, and the time of that
        count.
        """

    def _prepare(self, path: Path, report: Callable[[str], None], *, defers_check: bool) -> None:
        self.db.execute("PRAGMA journal_mode = WAL")
        self.db.execute("PRAGMA synchronous = FULL")
        self.db.execute(f"PRAGMA journal_size_limit = {WAL_BYTES_KEPT}")
        self.db.execute("PRAGMA secure_delete = ON")  # or salvage might find deleted rows in free pages
        check_version(self.db)
        migrate(self.db, path, SCHEMA, report)
        check_side_tables(self.db)
        if not checksums.are_current(self.db):
            check_structure(self.db)
            migrate(self.db, path, checksums.SCHEMA, report)
        elif defers_check:
            check_small_tables(self.db)
            self.is_checked = False
        else:
            check_all(self.db)
        checkpoint_old_wal(self.db)
        state_index.build_if_missing(self.db, path, report)
        link_index.build_if_missing(self.db, path, report)
        checksums.install_triggers(self.db)
        self.vectors.follow(self.db)
        for each in _SCRATCH:
            self.db.execute(f"CREATE TEMP TABLE {each}")
        for each in _COMMON_CONTENTS:
            self.db.execute(f"CREATE {each}")

    def close(self) -> None:
        self.db.close()

    def size_bytes(self) -> int:
        """Return the size of the file, as it will be once this transaction has left the WAL."""
        return self.lookups.get(self.number, "PRAGMA page_count") * self._page_bytes

    def trim_wal(self, *, at_any_size: bool = False) -> None:
        """Truncate the WAL after a large commit. If a reader prevents that, a later call does it."""
        kept_bytes = 0 if at_any_size else WAL_BYTES_KEPT
        with suppress(OSError, sqlite3.Error):  # the commit stands, and the next one reports a failing disk
            if self._wal is not None and self._wal.stat().st_size > kept_bytes:
                (waiting_ms,) = self.db.execute("PRAGMA busy_timeout").fetchone()
                self.db.execute("PRAGMA busy_timeout = 0")
                try:
                    self.db.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()
                finally:
                    self.db.execute(f"PRAGMA busy_timeout = {waiting_ms}")

    def execute_for_each(self, statement: str, records: Sequence[Sequence[Any]]) -> None:
        """Run a statement once for each record. Unlike `executemany`, this costs nothing if there is none."""
        if records:
            self.db.executemany(statement, records)

    # --- small values -----------------------------------------------------------------------------------------------

    def number(self, query: str, values: Sequence[Any] | Mapping[str, Any] = ()) -> int:
        """Return the result of a query that yields exactly one number, such as a count or a total."""
        return int(self.db.execute(query, values).fetchone()[0])

    def value(self, key: str, otherwise: Any = 0) -> Any:
        """Return a value from the `meta` table, or `otherwise` if it was never set."""
        return self.lookups.meta(key, otherwise)

    def values(self, *keys: str) -> tuple[int, ...]:
        """Return several integers from the `meta` table, with 0 for those that were never set."""
        return tuple(self.lookups.meta(key, 0) or 0 for key in keys)

    def set_value(self, key: str, value: Any) -> None:
        self.lookups.set_meta(key, value)

    # --- writers ----------------------------------------------------------------------------------------------------

    def local_id_of(self, writer: Writer, machine: str = "") -> int:
        """Return the local integer id of a writer in this file, registering the writer if it is new."""
        if writer not in self._writers:
            self.db.execute("INSERT OR IGNORE INTO writers VALUES(NULL, ?, ?, 0, 0)", (writer, machine))
            (self._writers[writer],) = self.db.execute("SELECT id FROM writers WHERE writer = ?", (writer,)).fetchone()
        return self._writers[writer]

    def clear_caches(self) -> None:
        """Forget what was read in a transaction that is rolled back. `blank_deletions` stays, since too high a count is
        safe.
        """
        self.lookups.clear()
        self.policy_cache = (-1, {})
        self.move_cache = None
        self.usage_bounds.clear()
        self.row_count_cache = (0, 0)
        self._writers.clear()
        self._writer_of.clear()

    def writer_of(self, number: int) -> Writer:
        """Return the writer with this local id. Raises DamagedError if there is none."""
        if number not in self._writer_of:
            found = self.db.execute("SELECT writer FROM writers WHERE id = ?", (number,)).fetchone()
            if found is None:
                raise DamagedError("a record names a writer that is not there")
            self._writer_of[number] = found[0]
        return self._writer_of[number]

    def machine_of(self, writer: Writer) -> str:
        """Return the name of a writer's machine, or "" if it is unknown."""
        found = self.db.execute("SELECT machine FROM writers WHERE writer = ?", (writer,)).fetchone()
        return found[0] if found else ""

    def version_vector(self) -> VersionVector:
        """Return, for each writer, the number up to which this table has seen all changes."""
        if self.is_reader:
            return self.lookups.get(self.vectors.for_reading_connection, self.db)
        return self.lookups.get(self.vectors.for_writing_connection, self.db)

    # --- rows -------------------------------------------------------------------------------------------------------

    def row(self, found: Sequence[Any]) -> Row:
        """Build a `Row` from the values of `COLUMNS`. Raises DamagedError if they do not match their checksum."""
        self.check_row(found)
        row_id, content = Dot(self.writer_of(found[0]), found[1]), Content(KINDS[found[4]], *found[5:12])
        return Row(row_id, joined(found[2], found[3]), content, *found[12:16], bool(found[16]))  # type: ignore[call-arg]

    def check_row(self, found: Sequence[Any]) -> None:
        """Raise DamagedError unless these COLUMNS match their checksum."""
        # The columns are the writer, the 16 `ROW_FIELDS`, and the stored checksum.
        if row_checksum(self.writer_of(found[0]), *found[1:17]) != found[17]:
            raise DamagedError("a row does not match its checksum")

    def rows(self, where: str, **values: Any) -> Iterator[Row]:
        """Yield the rows that meet `where`, an SQL condition on `rows r` that may end with ORDER BY or LIMIT."""
        for found in self.db.execute(f"SELECT {COLUMNS} FROM rows r WHERE {where}", values):
            yield self.row(found)

    def with_root(self, root: bytes, where: str = "true", **values: Any) -> Iterator[Row]:
        """Yield the rows that have this content and meet `where`, which is as in `rows`. The empty root finds nothing."""
        # The index leaves out the empty root, so SQLite can use it only in a query that does so too.
        query = f"SELECT {COLUMNS} FROM rows r INDEXED BY by_root WHERE r.root = :root AND r.root != x'' AND {where}"
        for found in self.db.execute(query, {"root": root, **values}):
            yield self.row(found)

    def first_with_root(self, root: bytes, where: str = "true", **values: Any) -> Row | None:
        """Return one of the rows that `with_root` yields, or None. Without `where`, it may be ended or hidden."""
        found = list(self.with_root(root, f"{where} LIMIT 1", **values))
        return found[0] if found else None

    def all_rows(self) -> Iterator[Row]:
        """Yield every row, including ended and hidden rows."""
        return self.rows("true")

    def rows_in_states(self, where: str, **values: Any) -> list[Row]:
        """Return the rows that meet `where`, which is as in `rows` and includes a condition of `state_index.in_states`."""
        found = self.db.execute(f"SELECT {COLUMNS} FROM {self.rows_by_state} WHERE {where}", values).fetchall()
        return list(map(self.row, found))

    def by_id(self, row: Dot) -> Row | None:
        """Return the row with this dot, or None."""
        where = "r.writer = (SELECT id FROM writers WHERE writer = :writer) AND r.number = :number"
        return next(self.rows(where, writer=row.writer, number=row.number), None)

    def by_key(self, key: tuple[int, int]) -> Row:
        """Return the row with this local id of a writer and this number, which a query of this transaction has found."""
        rows = list(self.rows("r.writer = :writer AND r.number = :number", writer=key[0], number=key[1]))
        if not rows:
            raise DamagedError("an index names a row that is not there")
        return rows[0]

    def by_numbers(self, writer: Writer, numbers: Sequence[int]) -> Iterator[Row]:
        """Return the existing rows of a writer among these numbers. Pass at most 500 numbers. Registers the writer if
        it is new.
        """
        marks, values = value_list(numbers)
        query = f"SELECT {COLUMNS} FROM rows r WHERE r.writer = ? AND r.number IN {marks}"
        return map(self.row, self.db.execute(query, (self.local_id_of(writer), *values)).fetchall())

    def live_at(self, path: str) -> list[Row]:
        """Return the live rows of exactly this path, whatever names they are shown under."""
        parent, name = split(path)
        found = self.db.execute(self._live_query(COLUMNS), {"parent": parent, "name": name}).fetchall()
        found.sort(key=lambda columns: columns[:2])
        return list(map(self.row, found))

    def _live_query(self, columns: str) -> str:
        """Return the query for these columns of the live `rows r` at `:parent` and `:name`. It reads no ended row."""
        beside = f"SELECT {columns} FROM {self.rows_by_state} WHERE {LIVE_BESIDE}"
        return f"SELECT {columns} FROM {_LIVE_UNDER_OWN_NAME} UNION ALL {beside}"

    def ever_at(self, path: str) -> list[Row]:
        """Return the rows of exactly this path, including ended rows."""
        return [self.row(found) for found in self.db.execute(_EVER_AT, split(path))]

    def has_rows_at(self, path: str) -> bool:
        """Tell whether exactly this path has any row, live or ended."""
        query = "SELECT 1 FROM rows WHERE parent = ? AND name = ? LIMIT 1"
        return self.db.execute(query, split(path)).fetchone() is not None

    def live_count(self, path: str) -> int:
        """Return the number of live rows of exactly this path."""
        parent, name = split(path)
        return self.number(f"SELECT count(*) FROM ({self._live_query('1')})", {"parent": parent, "name": name})

    def is_unused(self, path: str) -> bool:
        """Tell in one query whether no live row has this path, and nothing is shown at or below it."""
        parent, name = split(path)
        query = f"SELECT 1 FROM {self.rows_by_state} WHERE {LIVE_BESIDE} UNION ALL {_ANY_SHOWN}"
        return self.db.execute(query, {"parent": parent, "name": name, "path": path}).fetchone() is None

    def shown_at(self, path: str) -> Row | None:
        """Return the row that is shown at a path, or None. A folder that contains something may have no row."""
        return self.lookups.get(self._read_shown, path)

    def _read_shown(self, path: str) -> Row | None:
        found = self.db.execute(_SHOWN_AT, split(path)).fetchone()
        return self.row(found) if found else None

    def shown_path(self, row: Row) -> str:
        """Return the path under which a live row is shown. For a conflict copy it differs from `row.path`."""
        parent, name = split(row.path)
        found = self.db.execute(self._live_query(f"r.shown, {COLUMNS}"), {"parent": parent, "name": name}).fetchall()
        shown = [(each, self.row(columns)) for each, *columns in found if each is not None]
        twins = (each for each, other in shown if other.twin_key == row.twin_key)
        return joined(parent, next(twins, name))

    def kind_at(self, path: str) -> Kind | None:
        """Return the kind of the row that is shown at a path, or None if there is no such row."""
        return self.lookups.get(self._read_kind, path)

    def _read_kind(self, path: str) -> Kind | None:
        found = self.db.execute("SELECT kind FROM rows WHERE parent = ? AND shown = ?", split(path)).fetchone()
        return Kind(found[0]) if found else None

    def has_below(self, path: str) -> bool:
        """Tell whether any row is shown below a path."""
        if not path:
            return self.db.execute("SELECT 1 FROM rows WHERE shown IS NOT NULL LIMIT 1").fetchone() is not None
        return self.db.execute(_ANY_BELOW, {"path": path}).fetchone() is not None

    def exists(self, path: str) -> bool:
        """Tell whether people see a file or folder at this path."""
        return self.kind_at(path) is not None or self.has_below(path)

    def entry(self, name: str) -> int:
        """Return the id of a top-level name in the `entries` table, inserting the name if it is new."""
        found = self.db.execute("SELECT id FROM entries WHERE name = ?", (name,)).fetchone()
        if found is None:
            return int(self.db.execute("INSERT INTO entries(name) VALUES(?)", (name,)).lastrowid or 0)
        return int(found[0])
