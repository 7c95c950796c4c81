"""`names.db`: the rows on disk, and how they are found. What may be done to them is in writing.py and merging.py."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

from ralnode.api import LocalError
from ralnode.api.database import database_uri
from ralnode.api.migrations import Schema, migrate, run_script
from ralnode.names.rows import NEVER, Content, Id, Kind, Row, Writer, joined, split

FILE: Final = "names.db"
VERSION: Final = 1
MEMORY: Final = ":memory:"
_TABLES: Final = f"""
CREATE TABLE meta(key TEXT PRIMARY KEY, value ANY) WITHOUT ROWID;
CREATE TABLE writers(id INTEGER PRIMARY KEY, writer BLOB UNIQUE NOT NULL, machine TEXT NOT NULL, seen INTEGER NOT NULL, gone INTEGER NOT NULL);
CREATE TABLE entries(
    id INTEGER PRIMARY KEY, name TEXT UNIQUE NOT NULL, copies INTEGER NOT NULL DEFAULT 2, priority INTEGER NOT NULL DEFAULT 0,
    origin TEXT NOT NULL DEFAULT '', said INTEGER NOT NULL DEFAULT 0, writer INTEGER NOT NULL DEFAULT 0, number INTEGER NOT NULL DEFAULT 0,
    file_count INTEGER NOT NULL DEFAULT 0, size_bytes INTEGER NOT NULL DEFAULT 0);
CREATE INDEX entries_by_number ON entries(writer, number);
CREATE TABLE rows(
    writer INTEGER, number INTEGER, entry INTEGER NOT NULL, parent TEXT NOT NULL, name TEXT NOT NULL, kind INTEGER NOT NULL, root BLOB NOT NULL,
    size INTEGER NOT NULL, dag INTEGER NOT NULL, leaves INTEGER NOT NULL, leaf_bytes INTEGER NOT NULL, interiors INTEGER NOT NULL,
    interior_bytes INTEGER NOT NULL, facts BLOB NOT NULL, born INTEGER NOT NULL, ended INTEGER NOT NULL, until INTEGER NOT NULL,
    beside INTEGER NOT NULL, shown TEXT, PRIMARY KEY(writer, number)) WITHOUT ROWID;
CREATE INDEX by_place ON rows(parent, name);
CREATE INDEX by_shown ON rows(parent, shown) WHERE shown IS NOT NULL;
CREATE INDEX by_root ON rows(root) WHERE root != x'';
CREATE INDEX by_end ON rows(until) WHERE until < {NEVER};
CREATE INDEX by_entry ON rows(entry, born);
CREATE INDEX by_entry_end ON rows(entry, ended);
CREATE TABLE changes(
    writer INTEGER, number INTEGER, row_writer INTEGER, row_number INTEGER,
    PRIMARY KEY(writer, number, row_writer, row_number)) WITHOUT ROWID;
CREATE INDEX changes_of ON changes(row_writer, row_number);
CREATE TABLE folders(id INTEGER PRIMARY KEY, path TEXT NOT NULL, time INTEGER NOT NULL, root BLOB NOT NULL);
CREATE TABLE folder_blocks(key INTEGER PRIMARY KEY, folder INTEGER NOT NULL);
CREATE INDEX folder_blocks_of ON folder_blocks(folder);
CREATE TRIGGER comes AFTER INSERT ON rows WHEN new.shown IS NOT NULL AND new.kind != 3 BEGIN
    UPDATE entries SET file_count = file_count + 1, size_bytes = size_bytes + new.size WHERE id = new.entry; END;
CREATE TRIGGER goes AFTER DELETE ON rows WHEN old.shown IS NOT NULL AND old.kind != 3 BEGIN
    UPDATE entries SET file_count = file_count - 1, size_bytes = size_bytes - old.size WHERE id = old.entry; END;
CREATE TRIGGER alters AFTER UPDATE OF shown, size ON rows
WHEN new.kind != 3 AND (old.shown IS NOT new.shown OR old.size != new.size) BEGIN
    UPDATE entries SET
        file_count = file_count + (new.shown IS NOT NULL) - (old.shown IS NOT NULL),
        size_bytes = size_bytes + iif(new.shown IS NULL, 0, new.size) - iif(old.shown IS NULL, 0, old.size)
    WHERE id = new.entry; END;
"""
SCHEMA: Final = Schema("the table of names", VERSION, partial(run_script, script=_TABLES))
COLUMNS: Final = (
    "r.writer, r.number, r.parent, r.name, r.kind, r.root, r.size, r.dag, r.leaves, r.leaf_bytes, r.interiors, r.interior_bytes, "
    "r.facts, r.born, r.ended, r.until, r.beside"
)
"""Of `rows r`, as `Table.row` takes them."""
BELOW: Final = "(r.parent = :path OR (r.parent > :path || '/' AND r.parent < :path || '0'))"
"""Rows below a folder; "0" comes after "/"."""
EVERYWHERE: Final = "(:path = :path)"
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
_DAMAGED: Final = (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB)


def within(path: str) -> tuple[str, dict[str, str]]:
    """Return the condition, and its values, for rows at or below a path. "" is the whole pool."""
    parent, name = split(path)
    where = f"((r.parent = :parent AND r.name = :name) OR {BELOW})" if path else "1"
    return where, {"parent": parent, "name": name, "path": path}


class DamagedError(LocalError):
    """The file is no table of names any more."""


class Table:
    """One connection. Only one thread at a time uses it; a second one may read beside a first that writes."""

    def __init__(self, place: Path | str, *, is_reader: bool = False) -> None:
        """Raises LocalError: the file cannot be opened, or is of a newer version; DamagedError."""
        try:
            if not is_reader and str(place) != MEMORY:
                Path(place).touch(0o600)  # others on this machine need not know what files there are
            self.db = sqlite3.connect(
                database_uri(place), uri=True, isolation_level=None, check_same_thread=False, cached_statements=256
            )
        except (sqlite3.Error, OSError) as error:
            raise LocalError(f"cannot open the table of names {place}: {error}") from error
        try:
            if not is_reader:
                self._prepare(Path(place))
            self.db.execute(f"PRAGMA cache_size = -{4096 if is_reader else 16384}")
        except sqlite3.Error as error:
            self.db.close()
            kind = DamagedError if getattr(error, "sqlite_errorcode", 0) & 0xFF in _DAMAGED else LocalError
            raise kind(f"cannot open the table of names {place}: {error}") from error
        except LocalError:
            self.db.close()
            raise
        self._writers: dict[Writer, int] = {}
        self._writer_of: dict[int, Writer] = {}
        self.policy_cache: tuple[int, dict[str, dict[str, dict[str, int]]]] = (-1, {})
        """For policy.py: a revision, and its settings by top-level name and path."""
        self.usage_bounds: dict[str, int] = {}
        """For folders with a quota: what they use at most, so that few writes have to add up their rows."""

    def _prepare(self, path: Path) -> None:
        self.db.execute("PRAGMA journal_mode = WAL")
        self.db.execute("PRAGMA synchronous = FULL")
        (found,) = self.db.execute("PRAGMA quick_check(1)").fetchone()
        if found != "ok":
            raise DamagedError(f"the table of names is damaged: {found.splitlines()[-1]}")
        migrate(self.db, path, SCHEMA)

    def close(self) -> None:
        self.db.close()

    # --- small values -----------------------------------------------------------------------------------------------

    def value(self, key: str, otherwise: Any = 0) -> Any:
        found = self.db.execute("SELECT value FROM meta WHERE key = ?", (key,)).fetchone()
        return found[0] if found else otherwise

    def values(self, *keys: str) -> tuple[int, ...]:
        """Numbers, in one query; 0 for those that were never set."""
        query = "SELECT " + ", ".join(["coalesce((SELECT value FROM meta WHERE key = ?), 0)"] * len(keys))
        return tuple(self.db.execute(query, keys).fetchone())

    def set_value(self, key: str, value: Any) -> None:
        self.db.execute("INSERT OR REPLACE INTO meta VALUES(?, ?)", (key, value))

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
        self._writers.clear()
        self._writer_of.clear()

    def writer_of(self, number: int) -> Writer:
        if number not in self._writer_of:
            (writer,) = self.db.execute("SELECT writer FROM writers WHERE id = ?", (number,)).fetchone()
            self._writer_of[number] = writer
        return self._writer_of[number]

    def machine_of(self, writer: Writer) -> str:
        found = self.db.execute("SELECT machine FROM writers WHERE writer = ?", (writer,)).fetchone()
        return found[0] if found else ""

    def seen(self) -> dict[Writer, int]:
        """For every writer the number up to which all is here."""
        return dict(self.db.execute("SELECT writer, seen FROM writers WHERE seen > 0"))

    # --- rows -------------------------------------------------------------------------------------------------------

    def row(self, found: Sequence[Any]) -> Row:
        """From COLUMNS."""
        writer, number, parent, name, kind, root, *sizes, facts, born, ended, until, beside = found
        content = Content(Kind(kind), root, *sizes)
        return Row(
            Id(self.writer_of(writer), number), joined(parent, name), content, facts, born, ended, until, bool(beside)
        )

    def rows(self, where: str, **values: Any) -> Iterator[Row]:
        """`where`: a condition on `rows r`, with what may follow it."""
        for found in self.db.execute(f"SELECT {COLUMNS} FROM rows r WHERE {where}", values):
            yield self.row(found)

    def by_id(self, row: Id) -> Row | None:
        return next(
            self.rows(
                "r.writer = :writer AND r.number = :number", writer=self.number_of(row.writer), number=row.number
            ),
            None,
        )

    def live_at(self, path: str) -> list[Row]:
        """Rows of this very path that have not ended, whatever name they are shown under."""
        parent, name = split(path)
        return list(
            self.rows(
                "r.parent = :parent AND r.name = :name AND r.ended = :never", parent=parent, name=name, never=NEVER
            )
        )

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
        twins = (each for each, other in shown if (other.sameness, other.is_beside) == (row.sameness, row.is_beside))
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
