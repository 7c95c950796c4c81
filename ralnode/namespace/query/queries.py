"""Questions to the table: what is there now, what was there at a time, which versions there are."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from functools import cached_property, lru_cache
from heapq import merge
from itertools import islice, zip_longest

from ralnode.namespace.model.encodings import HIDDEN
from ralnode.namespace.model.folders import IMPLIED, is_implied
from ralnode.namespace.model.rows import (
    NEVER,
    Kind,
    Row,
    decode_facts,
    entry_of,
    folders_above,
    is_within,
    joined,
    shown,
    split,
)
from ralnode.namespace.model.table import BELOW, COLUMNS, EVERYWHERE, Table, within
from ralnode.namespace.query.trash_summary import TOGETHER_MS, Deleted, list_deleted, trash_bytes


@dataclass(frozen=True, slots=True)
class DirEntry:
    """A file or folder as people see it."""

    path: str
    row: Row | None
    """None: a folder that is there because something is in it."""

    @property
    def name(self) -> str:
        return split(self.path)[1]

    @property
    def is_folder(self) -> bool:
        return self.row is None or self.row.content.kind in (Kind.FOLDER, Kind.DAG)


@dataclass(frozen=True, slots=True)
class Version:
    """`what`: added, changed, renamed or deleted. `other`: of what was renamed, the name before or after."""

    row: Row
    what: str
    machine: str
    other: str = ""
    is_mode_change: bool = False


class ReadTransaction:
    """May use a connection of its own, beside the one that writes."""

    def __init__(self, table: Table) -> None:
        self.table = table

    def stat(self, path: str) -> DirEntry | None:
        """None: nothing is there."""
        found = self.table.shown_at(path) if path else None
        return DirEntry(path, found) if found is not None or not path or self.table.has_below(path) else None

    def everything(self, folder: str = "") -> Iterator[tuple[str, Row]]:
        """All files in a folder at any depth, and folders that somebody made, by the names that people see; in the order of paths."""
        found = self.table.db.execute(
            f"SELECT r.shown, {COLUMNS} FROM rows r WHERE r.shown IS NOT NULL AND {BELOW if folder else EVERYWHERE}",
            {"path": folder},
        )
        for name, *row in found:
            if folder or not row[2].startswith(HIDDEN):
                yield joined(row[2], name), self.table.row(row)

    def origin(self, path: str) -> str:
        """From where the entry that this is in was added."""
        found = self.table.db.execute("SELECT origin FROM entries WHERE name = ?", (entry_of(path),)).fetchone()
        return found[0] if found else ""

    def files_in(self, folder: str) -> dict[str, Row]:
        """By the names that people see; those of its folders are left out."""
        found = self.table.db.execute(
            f"SELECT r.shown, {COLUMNS} FROM rows r WHERE r.parent = ? AND r.shown IS NOT NULL", (folder,)
        )
        return {name: self.table.row(row) for name, *row in found}

    def below(self, path: str) -> Iterator[tuple[str, Row]]:
        """Yield a file, or everything in a folder but the rows of implied folders."""
        found = self.table.shown_at(path) if path else None
        if found is not None and not is_implied(found):
            yield path, found
        yield from (each for each in self.everything(path) if not is_implied(each[1]))

    def page(self, folder: str, start: str = "", limit: int = 1000) -> Sequence[DirEntry]:
        """What is in a folder, from `start` on, itself included, in the byte order of `name` for files and `name/` for folders.
        A page costs what it returns, not what the folder holds."""
        with closing(self._in_order(folder, start)) as items:
            return list(islice((each for each in items if not each.path.startswith(HIDDEN)), limit))

    def _in_order(self, folder: str, start: str) -> Generator[DirEntry, None, None]:
        """`a/` comes after `a-b`: a folder waits until no name follows that comes before it."""
        name, _, rest = start.partition("/")
        start = name + "0" if rest else start  # "0" comes after "/"
        waiting: list[DirEntry] = []
        for cut, char in enumerate(start):
            if cut and (char < "/" or start[cut:] == "/"):
                entry = self.stat(joined(folder, start[:cut]))
                waiting += [entry] if entry is not None and entry.is_folder else []
        with closing(self._files(folder, start)) as files, closing(self._folders(folder, start)) as folders:
            for entry in merge(files, folders, key=lambda each: each.path.encode()):
                while waiting and not _comes_before(entry.path, waiting[-1].path):
                    yield waiting.pop()
                if not entry.is_folder:
                    yield entry
                elif not waiting or waiting[-1].path != entry.path:
                    waiting.append(entry)
        yield from reversed(waiting)

    def _files(self, folder: str, start: str) -> Generator[DirEntry, None, None]:
        """And folders with a row, in the order of their names."""
        query = f"SELECT r.shown, {COLUMNS} FROM rows r WHERE r.parent = ? AND r.shown >= ? ORDER BY r.shown"
        with closing(self.table.db.execute(query, (folder, start))) as rows:
            for name, *row in rows:
                yield DirEntry(joined(folder, name), self.table.row(row))

    def _folders(self, folder: str, start: str) -> Generator[DirEntry, None, None]:
        """Those with something in them, in the order of their names, some twice: one look into the index each."""
        prefix = f"{folder}/" if folder else ""
        at, end = prefix + start, f"{folder}0" if folder else None
        condition = "parent >= ?" + (" AND parent < ?" if end else " AND parent != ''")
        query = f"SELECT parent FROM rows WHERE shown IS NOT NULL AND {condition} ORDER BY parent LIMIT 1"
        while found := self.table.db.execute(query, (at, end) if end else (at,)).fetchone():
            path = prefix + found[0][len(prefix) :].partition("/")[0]
            yield DirEntry(path, None)
            at = path + "\x01" if found[0] == path else path + "0"  # `a-b` comes between `a` and `a/c`

    # --- time -------------------------------------------------------------------------------------------------------

    def at(self, path: str, time_ms: int) -> Sequence[Row]:
        """List what was at and below a path then, in the order of paths. Conflict copies have the path that people saw."""
        parent, name = split(path)
        where = f"r.born <= :time AND r.ended > :time AND ((r.parent = :parent AND r.name = :name) OR {BELOW if path else EVERYWHERE})"
        by_path: dict[str, list[Row]] = {}
        for row in self.table.rows(where, time=time_ms, parent=parent, name=name, path=path):
            if row.content.root or row.content.kind in (Kind.LINK, Kind.FOLDER):
                by_path.setdefault(row.path, []).append(row)
        filled = {folder for each in by_path for folder in folders_above(each)}
        taken = filled | by_path.keys()
        found = [
            row
            for each, rows in by_path.items()
            for row in self.shown_then(rows, time_ms, taken.__contains__, is_folder=each in filled, exact=path)
        ]
        kept = (row for row in found if is_within(row.path, path) and not (row.path in filled and row.facts == IMPLIED))
        return sorted(kept, key=lambda row: row.path)

    def _was_conflict_copy(self, row: Row, time_ms: int) -> bool:
        """Tell whether a row already had `is_conflict_copy` at a time: no row of its path was deleted later."""
        parent, name = split(row.path)
        where = "r.parent = :parent AND r.name = :name AND r.ended > :time AND r.ended < :ended LIMIT 1"
        return not list(self.table.rows(where, parent=parent, name=name, time=time_ms, ended=row.ended))

    def shown_then(
        self, rows: list[Row], time_ms: int, is_taken: Callable[[str], bool], *, is_folder: bool, exact: str = ""
    ) -> list[Row]:
        """Give the rows that one path had at a time the paths under which they were shown; `exact` was asked for by name."""
        rows = [
            replace(row, is_conflict_copy=False)
            if row.is_conflict_copy and (row.path == exact or not self._was_conflict_copy(row, time_ms))
            else row
            for row in rows
        ]
        if len(rows) == 1 and not (is_folder or rows[0].is_conflict_copy):
            return rows
        parent = split(rows[0].path)[0]
        names = shown(
            rows,
            is_folder=is_folder,
            machine_of=self.table.machine_of,
            is_taken=lambda name: is_taken(joined(parent, name)),
        )
        return [replace(twins[0], path=joined(parent, name)) for name, twins in names.items()]

    def deleted_last(self, path: str) -> list[Row]:
        """What was deleted last at and below a path, and is not there now. File managers delete a folder file by file: whatever went within a
        minute of the next counts as one."""
        return next(self.deletions(path), [])

    def deletions(self, path: str, *, with_displaced: bool = False) -> Iterator[list[Row]]:
        """Yield `deleted_last`, and then each deletion before it. `with_displaced`: also files whose name a folder has now."""
        return _together(list(self._gone(path, with_displaced=with_displaced)))

    def _gone(self, path: str, *, with_displaced: bool) -> Iterator[Row]:
        """Rows that have ended, of paths where nothing is now, the latest first; not of what was moved away: there the old name has ended and the
        new one begun in one change."""

        @lru_cache(maxsize=1024)  # equal files ask the same
        def was_moved(root: bytes, ended: int) -> bool:
            query = "SELECT 1 FROM rows WHERE root = ? AND root != x'' AND born = ?"
            return self.table.db.execute(query, (root, ended)).fetchone() is not None

        def is_replaced(row: Row) -> bool:
            there = self.stat(row.path)
            return there is not None and not (with_displaced and there.is_folder and row.content.kind is not Kind.DAG)

        is_out, links, (where, values) = dict[str, bool](), LinkMoves(self.table), within(path)
        ended = f"r.until < {NEVER} AND (r.root != x'' OR r.kind = 2) AND ({where}) ORDER BY r.ended DESC, r.born DESC"
        for row in self.table.rows(ended, **values):
            if row.path not in is_out:
                is_link = row.content.kind is Kind.LINK
                is_moved = bool(links.moved_to(row)) if is_link else was_moved(row.content.root, row.ended)
                is_out[row.path] = is_moved or is_replaced(row)
            if not is_out[row.path]:
                yield row

    def versions_below(self, path: str) -> Sequence[Row]:
        """All versions of a file, or of all that is or was in a folder."""
        parent, name = split(path)
        found = self.table.rows(
            f"(r.root != x'' OR r.kind = 2) AND ((r.parent = :parent AND (r.name = :name OR r.shown = :name)) OR {BELOW})",
            parent=parent, name=name, path=path,
        )  # fmt: skip
        return list(found)

    def versions_at(self, path: str) -> Sequence[Row]:
        """List one file's versions, newest first. It takes two queries, since one with OR reads the whole folder."""
        parent, name = split(path)
        beside = self.table.rows("r.parent = :parent AND r.shown = :name AND r.name != :name", parent=parent, name=name)
        files = (row for row in (*self.table.ever_at(path), *beside) if row.content.kind is Kind.FILE)
        return sorted((row for row in files if row.content.root), key=lambda row: row.born, reverse=True)

    def history(self, path: str, limit: int, until_ms: int | None = None) -> list[Version]:
        """The newest first, without the changes after `until_ms`."""
        rows = [row for row in self.versions_below(path) if not row.path.startswith(HIDDEN)]
        lives: dict[str, list[Row]] = {}
        for row in sorted(rows, key=lambda row: row.born):
            lives.setdefault(row.path, []).append(row)
        found: list[tuple[int, Version]] = []
        all_births = {row.born for row in rows}
        for versions in lives.values():
            ends = {row.ended for row in versions}
            births = {row.born for row in versions}
            for earlier, row in zip([None, *versions], versions, strict=False):
                is_change = row.born in ends or bool(earlier and earlier.was_rewritten and earlier.ended < row.born)
                is_mode_change = earlier is not None and _is_mode_change(earlier, row)
                found.append((row.born, Version(row, "changed" if is_change else "added", "", "", is_mode_change)))
                became_rows = row.content.kind is Kind.DAG and row.ended in all_births
                if row.ended != NEVER and row.ended not in births and not (became_rows or row.was_rewritten):
                    found.append((row.ended, Version(row, "deleted", "", "")))
        if until_ms is not None:
            found = [each for each in found if each[0] <= until_ms]
        latest, links = sorted(found, key=lambda each: each[0], reverse=True)[:limit], LinkMoves(self.table)
        return [self._explained(each, links) for _, each in latest]

    def _explained(self, version: Version, links: LinkMoves) -> Version:
        """Add who wrote a version, and whether it is a rename. That reads all rows with its content."""
        row, what = version.row, version.what
        is_link, other = row.content.kind is Kind.LINK, ""
        if what == "deleted":
            other = links.moved_to(row) if is_link else self._moved("r.born = :time", row, row.ended)
        elif what == "added":
            other = links.moved_from(row) if is_link else self._moved("r.ended = :time", row, row.born)
        machine = "" if what == "deleted" else self.table.machine_of(row.id.writer)
        return Version(row, "renamed" if other else what, machine, other, version.is_mode_change)

    def _moved(self, condition: str, row: Row, time: int) -> str:
        """From where, or to where, a row went in the change of that time."""
        if not row.content.root:
            return ""
        found = self.table.rows(f"r.root = :root AND r.root != x'' AND {condition}", root=row.content.root, time=time)
        return next((each.path for each in found if each.path != row.path), "")

    def deleted(self, folder: str, limit: int) -> list[Deleted]:
        """See `list_deleted`."""
        return list_deleted(self.table, folder, limit)

    def trash_bytes(self) -> int:
        """What is kept for old versions and deleted files alone."""
        return trash_bytes(self.table)


class LinkMoves:
    """For one question to the table. It reads all rows once, when it is first asked about a link."""

    def __init__(self, table: Table) -> None:
        self._table = table

    def moved_to(self, row: Row) -> str:
        """Return the path at which an equal link began when this one ended, or ""."""
        return self._other(row, "born", row.ended)

    def moved_from(self, row: Row) -> str:
        """Return the path at which an equal link ended when this one began, or ""."""
        return self._other(row, "ended", row.born)

    def _other(self, row: Row, event: str, time_ms: int) -> str:
        paths = self._paths.get((row.facts, event, time_ms), ())
        return next((path for path in paths if path != row.path), "")

    @cached_property
    def _paths(self) -> dict[tuple[bytes, str, int], list[str]]:
        found: dict[tuple[bytes, str, int], list[str]] = {}
        query = f"SELECT parent, name, facts, born, ended FROM rows WHERE kind = {Kind.LINK}"
        for parent, name, facts, born, ended in self._table.db.execute(query):
            found.setdefault((facts, "born", born), []).append(path := joined(parent, name))
            if ended != NEVER:
                found.setdefault((facts, "ended", ended), []).append(path)
        return found


def _is_mode_change(earlier: Row, row: Row) -> bool:
    """Tell whether a row replaced another with the same content and other permissions."""
    if earlier.ended != row.born or earlier.content != row.content:
        return False
    old, new = decode_facts(earlier.facts), decode_facts(row.facts)
    return old.target == new.target and (old.mode, old.is_executable) != (new.mode, new.is_executable)


def _comes_before(path: str, folder: str) -> bool:
    """Of a path that comes after that of a folder: whether it is the same, or comes before `folder/`."""
    return path.startswith(folder) and path[len(folder) : len(folder) + 1] < "/"


def _together(rows: Sequence[Row]) -> Iterator[list[Row]]:
    """Group rows that have ended, the latest first, where each went within a minute of the next; of each path the newest."""
    seen, group = set[str](), list[Row]()
    for row, earlier in zip_longest(rows, rows[1:]):
        if row.path not in seen:
            seen.add(row.path)
            group.append(row)
        if group and (earlier is None or earlier.ended < row.ended - TOGETHER_MS):
            yield sorted(group, key=lambda row: row.path)
            group = []
