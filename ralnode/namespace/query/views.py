"""Reads the namespace as it is now or as it was at a past time, one bounded range of one folder at a time.

`View` and `PastView` have the same interface, so paged_walk.py can search and count in either.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import partial
from itertools import groupby
from typing import Any, ClassVar

from ralnode.namespace.model.encodings import HIDDEN, HIDDEN_NAME
from ralnode.namespace.model.rows import Kind, decode_mtime, split
from ralnode.namespace.query.patterns import Pattern
from ralnode.namespace.query.queries import DirEntry, ReadTransaction
from ralnode.namespace.renames.followed_rows import stored_path_at
from ralnode.util.folders import joined, moved_path


@dataclass(frozen=True, slots=True)
class NameRange:
    """A run of consecutive names in one folder."""

    folder: str
    after: str
    """The name after which the range begins, or "" for the first range of a folder."""
    names: list[str]

    @property
    def values(self) -> dict[str, str]:
        """Return the SQL parameters that select this range."""
        return {"folder": self.folder, "after": self.after, "last": self.names[-1] if self.names else ""}


class View:
    """The namespace as it is now."""

    RANGE_NAMES_MAX: ClassVar[int] = 5000
    _ALIVE: ClassVar[str] = "r.shown IS NOT NULL"
    _NAME: ClassVar[str] = "r.shown"
    _DISTINCT: ClassVar[str] = ""
    """"DISTINCT" where several rows may have one name, as at a past time. At present only one row is shown under a
    name.
    """

    def __init__(self, txn: ReadTransaction, time_ms: int = 0) -> None:
        self._txn = txn
        self._time_ms = time_ms
        self._in_range = f"{self._ALIVE} AND r.parent = :folder AND {self._NAME} > :after AND {self._NAME} <= :last"

    def _select(self, columns: str, where: str, **values: str) -> list[Any]:
        query = f"SELECT {columns} FROM rows r WHERE {where}"
        return self._txn.table.db.execute(query, {"time": self._time_ms, **values}).fetchall()

    def hides(self, path: str) -> bool:
        """Tell whether a walk leaves this path out."""
        return path.startswith(HIDDEN)

    def name_range(self, folder: str, after: str) -> NameRange:
        """Read the next range of names in a folder. A subfolder is included only if it has a row."""
        where = f"{self._ALIVE} AND r.parent = :folder AND {self._NAME} > :after"
        part = f"SELECT {self._DISTINCT} {self._NAME} AS name FROM rows r WHERE {where} ORDER BY 1 LIMIT {self.RANGE_NAMES_MAX}"
        values = {"time": self._time_ms, "folder": folder, "after": after}
        (names,) = self._txn.table.db.execute(f"SELECT group_concat(name, '/') FROM ({part})", values).fetchone()
        return NameRange(folder, after, sorted(names.split("/")) if names else [])

    def subfolder_after(self, folder: str, after: str) -> str:
        """Return the name of the first nonempty subfolder after the name `after`, or ""."""
        prefix = f"{folder}/" if folder else ""
        where = f"{self._ALIVE} AND r.parent >= :at {'AND r.parent < :end' if folder else ''} ORDER BY r.parent LIMIT 1"
        at = f"{prefix}{after}\x01"
        while found := self._select("r.parent", where, at=at, end=f"{folder}0"):
            name = found[0][0][len(prefix) :].partition("/")[0]
            # `a/c` comes after `a-b` in the index, but `a` before it.
            starts = (name[:cut] for cut, char in enumerate(name) if char < "/" and name[:cut] > after)
            if earlier := next((each for each in starts if self.has_below(prefix + each)), ""):
                return earlier
            if name > after:
                return str(name)
            at = f"{prefix}{name}0"  # "0" comes after "/"
        return ""

    def has_below(self, path: str) -> bool:
        ranges = ("r.parent = :path", "r.parent >= :path || '/' AND r.parent < :path || '0'")
        return any(self._select("1", f"{self._ALIVE} AND {each} LIMIT 1", path=path) for each in ranges)

    def stat(self, path: str) -> DirEntry | None:
        return self._txn.stat(path)

    def matching(self, name_range: NameRange, pattern: Pattern) -> Iterator[tuple[str, DirEntry]]:
        """Yield the entries in a range whose names match, each with the name in the range that it belongs to."""
        for name in pattern.among(name_range.names):
            if entry := self.stat(joined(name_range.folder, name)):
                yield name, entry

    def totals(self, name_range: NameRange) -> tuple[int, int]:
        """Return the number and total size of the files in a range."""
        where = f"{self._in_range} AND r.kind != {Kind.FOLDER}"
        if not name_range.folder:
            where += f" AND NOT {HIDDEN_NAME}"
        files = f"SELECT {self._DISTINCT} {self._NAME}, r.root, r.size FROM rows r WHERE {where}"
        query, values = f"SELECT count(*), total(size) FROM ({files})", {"time": self._time_ms, **name_range.values}
        count, size_bytes = self._txn.table.db.execute(query, values).fetchone()
        return count, int(size_bytes)

    def folder_rows(self, name_range: NameRange) -> list[tuple[str, int, int]]:
        """Return the path, kind and size of each folder in a range that has a row, including imported folders."""
        where = f"{self._in_range} AND r.kind IN ({Kind.FOLDER}, {Kind.DAG})"
        found = self._select(f"{self._DISTINCT} {self._NAME}, r.kind, r.size", where, **name_range.values)
        paths = ((joined(name_range.folder, name), kind, size_bytes) for name, kind, size_bytes in found)
        return [each for each in paths if not self.hides(each[0])]


class BulkView(View):
    """The present namespace for reading very many files. `matching` leaves files out, and `files` reads the few columns
    that a listing shows, for a whole range at once.
    """

    def matching(self, name_range: NameRange, pattern: Pattern) -> Iterator[tuple[str, DirEntry]]:
        if pattern.among(name_range.names):
            where = f"{self._in_range} AND r.kind != {Kind.FILE} ORDER BY r.shown"
            names = [name for (name,) in self._select("r.shown", where, **name_range.values)]
            yield from super().matching(replace(name_range, names=names), pattern)

    def files(self, name_range: NameRange, pattern: Pattern) -> Iterator[tuple[str, int, int]]:
        """Yield the path, size and time of modification of each file in a range whose name matches."""
        if not (wanted := set(pattern.among(name_range.names))):
            return
        where = f"{self._in_range} AND r.kind = {Kind.FILE}"
        for name, size_bytes, facts, born in self._select(
            "r.shown, r.size, r.facts, r.born", where, **name_range.values
        ):
            if name in wanted and not (path := joined(name_range.folder, name)).startswith(HIDDEN):
                yield path, size_bytes, decode_mtime(facts) or born


class PastView(View):
    """The namespace as it was at a past time, as far as its versions are still kept."""

    RANGE_NAMES_MAX = 1000
    _ALIVE = f"r.born <= :time AND r.ended > :time AND (+r.root != x'' OR r.kind IN ({Kind.LINK}, {Kind.FOLDER}))"
    _NAME = "r.name"
    _DISTINCT = "DISTINCT"

    def stat(self, path: str) -> DirEntry | None:
        if not path or self.has_below(path):
            return DirEntry(path, None)
        return next((DirEntry(path, row) for row in self._txn.at(path, self._time_ms) if row.path == path), None)

    def matching(self, name_range: NameRange, pattern: Pattern) -> Iterator[tuple[str, DirEntry]]:
        rows = self._txn.table.rows(f"{self._in_range} ORDER BY r.name", time=self._time_ms, **name_range.values)
        has_subfolders = bool(name_range.names and self.subfolder_after(name_range.folder, ""))
        for path, twins in groupby(list(rows), lambda row: row.path):
            is_folder = has_subfolders and self.has_below(path)
            shown = self._txn.shown_then(list(twins), self._time_ms, self._is_taken, is_folder=is_folder)
            entries = (DirEntry(row.path, row) for row in shown)
            yield from ((split(path)[1], entry) for entry in entries if pattern.matches(entry.name))

    def _is_taken(self, path: str) -> bool:
        folder, name = split(path)
        where = f"{self._ALIVE} AND r.parent = :folder AND r.name = :name LIMIT 1"
        return bool(self._select("1", where, folder=folder, name=name)) or self.has_below(path)


class _RenamedView(View):
    """The past of a folder that has been renamed since. Every path that goes in or comes out has its present name."""

    RANGE_NAMES_MAX = PastView.RANGE_NAMES_MAX

    def __init__(self, txn: ReadTransaction, time_ms: int, stored: str, present: str) -> None:
        super().__init__(txn, time_ms)
        self._past = PastView(txn, time_ms)
        self._stored = partial(moved_path, old=present, new=stored)
        self._present = partial(moved_path, old=stored, new=present)

    def _stored_range(self, name_range: NameRange) -> NameRange:
        return replace(name_range, folder=self._stored(name_range.folder))

    def name_range(self, folder: str, after: str) -> NameRange:
        return replace(self._past.name_range(self._stored(folder), after), folder=folder)

    def subfolder_after(self, folder: str, after: str) -> str:
        return self._past.subfolder_after(self._stored(folder), after)

    def has_below(self, path: str) -> bool:
        return self._past.has_below(self._stored(path))

    def stat(self, path: str) -> DirEntry | None:
        entry = self._past.stat(self._stored(path))
        return entry and DirEntry(path, entry.row)

    def matching(self, name_range: NameRange, pattern: Pattern) -> Iterator[tuple[str, DirEntry]]:
        for name, entry in self._past.matching(self._stored_range(name_range), pattern):
            yield name, DirEntry(self._present(entry.path), entry.row)

    def totals(self, name_range: NameRange) -> tuple[int, int]:
        return self._past.totals(self._stored_range(name_range))

    def folder_rows(self, name_range: NameRange) -> list[tuple[str, int, int]]:
        rows = self._past.folder_rows(self._stored_range(name_range))
        return [(self._present(path), kind, size_bytes) for path, kind, size_bytes in rows]


def view_of(txn: ReadTransaction, time_ms: int | None, top: str = "") -> View:
    """Return the view at and below `top` at a past time, or the present view if `time_ms` is None."""
    if time_ms is None:
        return View(txn)
    stored = stored_path_at(txn.table, top, time_ms)
    return PastView(txn, time_ms) if stored == top else _RenamedView(txn, time_ms, stored, top)
