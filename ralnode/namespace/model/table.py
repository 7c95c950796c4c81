"""`names.db`: the rows on disk, and how they are found. What may be done to them is in namespace/write/batch.py and namespace/sync/merge.py."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from ralnode.api import LocalError
from ralnode.api.database import checkpoint_old_wal, database_uri
from ralnode.api.migrations import migrate
from ralnode.engine.cluster.trusted_time import Ages
from ralnode.namespace.integrity import checksums
from ralnode.namespace.integrity.checksums import STORED, DamagedError, row_checksum
from ralnode.namespace.integrity.verification import (
    check_all,
    check_parts,
    check_side_tables,
    check_structure,
    check_version,
    damage_in,
)
from ralnode.namespace.model.rows import KINDS, NEVER, Content, Dot, Kind, Row, Writer, joined, split
from ralnode.namespace.model.schema import SCHEMA as SCHEMA

FILE: Final = "names.db"
MEMORY: Final = ":memory:"
WAL_BYTES_KEPT: Final = 4200 * 1024
"""A little more than SQLite fills before a checkpoint."""
COLUMNS: Final = (
    "r.writer, r.number, r.parent, r.name, r.kind, r.root, r.size, r.dag, r.leaves, r.leaf_bytes, r.interiors, r.interior_bytes, "
    f"r.facts, r.born, r.ended, r.until, r.beside, {STORED}"
)
"""Of `rows r`, as `Table.row` takes them."""
BELOW: Final = "(r.parent = :path OR (r.parent > :path || '/' AND r.parent < :path || '0'))"
"""Rows below a folder; "0" comes after "/"."""
EVERYWHERE: Final = "(:path = :path)"
SUBTREE: Final = f"r.parent >= :path AND r.parent < :path || '0' AND {BELOW}"
"""`BELOW` as one range of an index, so that rows come in its order."""
_SCRATCH: Final = (
    "changed(writer INTEGER, number INTEGER, PRIMARY KEY(writer, number)) WITHOUT ROWID",
    "chosen(writer INTEGER, number INTEGER, root BLOB, born INTEGER, step INTEGER, PRIMARY KEY(writer, number)) WITHOUT ROWID",
    "moving(place INTEGER PRIMARY KEY, writer INTEGER, number INTEGER, shown TEXT)",
    "sizes(root BLOB PRIMARY KEY, size INTEGER) WITHOUT ROWID",
    "joined(writer INTEGER, number INTEGER, born INTEGER, ended INTEGER, until INTEGER, beside INTEGER, is_erased INTEGER)",
    "touched(parent TEXT, name TEXT, PRIMARY KEY(parent, name)) WITHOUT ROWID",
)
"""Temporary tables for the rows that one change works on. Beyond 2 MB SQLite keeps them in a file."""
_SHOWN_AT: Final = f"SELECT {COLUMNS} FROM rows r WHERE r.parent = ? AND r.shown = ? LIMIT 1"
_ANY_BELOW: Final = (
    "SELECT 1 FROM rows WHERE shown IS NOT NULL AND parent = :path UNION ALL "
    "SELECT 1 FROM rows WHERE shown IS NOT NULL AND parent >= :path || '/' AND parent < :path || '0' LIMIT 1"
)
_EVER_AT: Final = f"SELECT {COLUMNS} FROM rows r WHERE r.parent = ? AND r.name = ?"
_ANY_USE: Final = (
    f"SELECT 1 FROM rows WHERE parent = :parent AND name = :name AND ended = {NEVER} "
    f"UNION ALL SELECT 1 FROM rows WHERE parent = :parent AND shown = :name UNION ALL {_ANY_BELOW}"
)


def within(path: str) -> tuple[str, dict[str, str]]:
    """Return the condition, and its values, for rows at or below a path. "" is the whole pool."""
    parent, name = split(path)
    where = f"((r.parent = :parent AND r.name = :name) OR {BELOW})" if path else "1"
    return where, {"parent": parent, "name": name, "path": path}


class Table:
    """One connection. Only one thread at a time uses it; a second one may read beside a first that writes."""

    def __init__(
        self,
        place: Path | str,
        *,
        is_reader: bool = False,
        defers_check: bool = False,
        report: Callable[[str], None] = lambda _line: None,
    ) -> None:
        """Unless `is_reader`, check the whole file and upgrade it; `report` hears of that.

        With `defers_check` the rows are left to the caller, if the checksums are current: see `is_checked`.

        Raises LocalError: the file cannot be opened, or is of a newer version; DamagedError.
        """
        self.is_checked = True
        """False until `check_all` has passed. Meanwhile the table must send no news and free no block."""
        self.ages: Callable[[int], Ages] = Ages
        """Maps the present date to an `Ages`. The default trusts that date; a node installs `ClockGuard.ages` instead."""
        self.folder = Path(place).parent
        self._wal = None if str(place) == MEMORY else Path(f"{place}-wal")
        try:
            if not is_reader and str(place) != MEMORY:
                Path(place).touch(0o600)  # others on this machine need not know what files there are
            self.db = sqlite3.connect(
                database_uri(place), uri=True, isolation_level=None, check_same_thread=False, cached_statements=256
            )
        except (sqlite3.Error, OSError) as error:
            raise LocalError(f"cannot open the table of names {place}: {error}") from error
        try:
            checksums.add_functions(self.db)
            if not is_reader:
                self._prepare(Path(place), report, defers_check=defers_check)
            self._page_bytes: int = self.db.execute("PRAGMA page_size").fetchone()[0]
            self.db.execute(f"PRAGMA cache_size = -{4096 if is_reader else 8192}")
        except (sqlite3.Error, UnicodeDecodeError) as error:
            self.db.close()
            what, damage = f"cannot open the table of names {place}", damage_in(error)
            raise DamagedError(damage.finding, what) if damage else LocalError(f"{what}: {error}") from error
        except LocalError:
            self.db.close()
            raise
        self._writers: dict[Writer, int] = {}
        self._writer_of: dict[int, Writer] = {}
        self.policy_cache: tuple[int, dict[str, dict[str, dict[str, int]]]] = (-1, {})
        """For policy.py: a revision, and its settings by top-level name and path."""
        self.usage_bounds: dict[str, int] = {}
        """For folders with a quota: what they use at most, so that few writes have to add up their rows."""
        self.counted: tuple[int, float] = (0, 0)
        """For quota.py: the rows when they were last counted, and the sum of `seen` then."""
        self.blank_deletions: tuple[int, int] | None = None
        """For quota.py: their last count plus those admitted since, and the time of that count."""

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
            check_parts(self.db)
            self.is_checked = False
        else:
            check_all(self.db)
        checkpoint_old_wal(self.db)
        checksums.keep_current(self.db)
        for each in _SCRATCH:
            self.db.execute(f"CREATE TEMP TABLE {each}")

    def close(self) -> None:
        self.db.close()

    def size_bytes(self) -> int:
        """Return the size of the file, as it will be once this transaction has left the WAL."""
        return int(self.db.execute("PRAGMA page_count").fetchone()[0]) * self._page_bytes

    def trim_wal(self) -> None:
        """After a commit, give back the space that a large change took. If somebody is reading, the next call does it."""
        with suppress(OSError, sqlite3.Error):  # the change stands, and a failing disk is reported by the next
            if self._wal is not None and self._wal.stat().st_size > WAL_BYTES_KEPT:
                (waiting_ms,) = self.db.execute("PRAGMA busy_timeout").fetchone()
                self.db.execute("PRAGMA busy_timeout = 0")
                try:
                    self.db.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()
                finally:
                    self.db.execute(f"PRAGMA busy_timeout = {waiting_ms}")

    # --- small values -----------------------------------------------------------------------------------------------

    def value(self, key: str, otherwise: Any = 0) -> Any:
        found = self.db.execute("SELECT value FROM meta WHERE key = ?", (key,)).fetchone()
        return found[0] if found else otherwise

    def values(self, *keys: str) -> tuple[int, ...]:
        """Numbers, in one query; 0 for those that were never set."""
        query = "SELECT " + ", ".join(["coalesce((SELECT value FROM meta WHERE key = ?), 0)"] * len(keys))
        return tuple(self.db.execute(query, keys).fetchone())

    def set_value(self, key: str, value: Any) -> None:
        self.db.execute(
            "INSERT INTO meta VALUES(?, ?) ON CONFLICT(key) DO UPDATE SET value = excluded.value", (key, value)
        )

    # --- writers ----------------------------------------------------------------------------------------------------

    def number_of(self, writer: Writer, machine: str = "") -> int:
        """The short number that stands for a writer in this file; made when it is new."""
        if writer not in self._writers:
            self.db.execute("INSERT OR IGNORE INTO writers VALUES(NULL, ?, ?, 0, 0)", (writer, machine))
            (number,) = self.db.execute("SELECT id FROM writers WHERE writer = ?", (writer,)).fetchone()
            self._writers[writer] = number
        return self._writers[writer]

    def clear_caches(self) -> None:
        """Forget what was read in a transaction that is rolled back."""
        self.policy_cache = (-1, {})
        self.usage_bounds.clear()
        self.counted = (0, 0)
        self._writers.clear()
        self._writer_of.clear()

    def writer_of(self, number: int) -> Writer:
        if number not in self._writer_of:
            found = self.db.execute("SELECT writer FROM writers WHERE id = ?", (number,)).fetchone()
            if found is None:
                raise DamagedError("a record names a writer that is not there")
            self._writer_of[number] = found[0]
        return self._writer_of[number]

    def machine_of(self, writer: Writer) -> str:
        found = self.db.execute("SELECT machine FROM writers WHERE writer = ?", (writer,)).fetchone()
        return found[0] if found else ""

    def version_vector(self) -> dict[Writer, int]:
        """For every writer the number up to which all is here."""
        return dict(self.db.execute("SELECT writer, seen FROM writers WHERE seen > 0"))

    # --- rows -------------------------------------------------------------------------------------------------------

    def row(self, found: Sequence[Any]) -> Row:
        """From COLUMNS. Raises DamagedError."""
        self.check_row(found)
        row_id, content = Dot(self.writer_of(found[0]), found[1]), Content(KINDS[found[4]], *found[5:12])
        return Row(row_id, joined(found[2], found[3]), content, *found[12:16], bool(found[16]))  # type: ignore[call-arg]

    def check_row(self, found: Sequence[Any]) -> None:
        """Raise DamagedError unless these COLUMNS match their checksum."""
        if row_checksum(self.writer_of(found[0]), found[1:17]) != found[17]:
            raise DamagedError("a row does not match its checksum")

    def rows(self, where: str, **values: Any) -> Iterator[Row]:
        """`where`: a condition on `rows r`, with what may follow it."""
        for found in self.db.execute(f"SELECT {COLUMNS} FROM rows r WHERE {where}", values):
            yield self.row(found)

    def by_id(self, row: Dot) -> Row | None:
        where = "r.writer = :writer AND r.number = :number"
        return next(self.rows(where, writer=self.number_of(row.writer), number=row.number), None)

    def by_numbers(self, writer: Writer, numbers: Sequence[int]) -> Iterator[Row]:
        """Yield those rows of a writer that are there; at most 500 numbers."""
        query = f"SELECT {COLUMNS} FROM rows r WHERE r.writer = ? AND r.number IN ({','.join('?' * len(numbers))})"
        return map(self.row, self.db.execute(query, (self.number_of(writer), *numbers)).fetchall())

    def live_at(self, path: str) -> list[Row]:
        """Rows of this very path that have not ended, whatever name they are shown under."""
        parent, name = split(path)
        where = "r.parent = :parent AND r.name = :name AND r.ended = :never"
        return list(self.rows(where, parent=parent, name=name, never=NEVER))

    def ever_at(self, path: str) -> list[Row]:
        """Return the rows of this very path, ended ones too."""
        return [self.row(found) for found in self.db.execute(_EVER_AT, split(path))]

    def live_count(self, path: str) -> int:
        """How many `live_at` finds."""
        query = "SELECT count(*) FROM rows WHERE parent = ? AND name = ? AND ended = ?"
        return int(self.db.execute(query, (*split(path), NEVER)).fetchone()[0])

    def is_unused(self, path: str) -> bool:
        """Tell in one query whether no live row has this path, and nothing is shown at or below it."""
        parent, name = split(path)
        return self.db.execute(_ANY_USE, {"parent": parent, "name": name, "path": path}).fetchone() is None

    def shown_at(self, path: str) -> Row | None:
        """What people see under this name, if it is no folder that only has things in it."""
        found = self.db.execute(_SHOWN_AT, split(path)).fetchone()
        return self.row(found) if found else None

    def shown_path(self, row: Row) -> str:
        """Return the path under which people see a live row: not its own if it stands beside another."""
        parent, name = split(row.path)
        query = f"SELECT r.shown, {COLUMNS} FROM rows r WHERE r.parent = ? AND r.name = ? AND r.shown IS NOT NULL"
        shown = [(each, self.row(columns)) for each, *columns in self.db.execute(query, (parent, name))]
        twins = (
            each
            for each, other in shown
            if (other.sameness, other.is_conflict_copy) == (row.sameness, row.is_conflict_copy)
        )
        return joined(parent, next(twins, name))

    def kind_at(self, path: str) -> Kind | None:
        """Of what `shown_at` finds."""
        found = self.db.execute("SELECT kind FROM rows WHERE parent = ? AND shown = ?", split(path)).fetchone()
        return Kind(found[0]) if found else None

    def has_below(self, path: str) -> bool:
        """Whether something is shown below it."""
        if not path:
            return self.db.execute("SELECT 1 FROM rows WHERE shown IS NOT NULL LIMIT 1").fetchone() is not None
        return self.db.execute(_ANY_BELOW, {"path": path}).fetchone() is not None

    def exists(self, path: str) -> bool:
        """Tell whether people see a file or folder at this path."""
        return self.kind_at(path) is not None or self.has_below(path)

    def entry(self, name: str) -> int:
        """The number of an entry; made when it is new."""
        found = self.db.execute("SELECT id FROM entries WHERE name = ?", (name,)).fetchone()
        if found is None:
            return int(self.db.execute("INSERT INTO entries(name) VALUES(?)", (name,)).lastrowid or 0)
        return int(found[0])
