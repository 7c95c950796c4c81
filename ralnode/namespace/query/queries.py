"""`ReadTransaction` answers the common queries: what exists now, what existed at a past time, and which versions a path
has.

`NamespaceDb.read` passes one to its callers. Unless a method says otherwise, paths are the shown ones, so a conflict
copy appears under its own name.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from functools import cached_property
from heapq import merge
from itertools import islice
from operator import attrgetter, itemgetter
from typing import Any, Protocol, TypeVar

from ralnode.namespace.model.authors import ended_by, written_by
from ralnode.namespace.model.encodings import HIDDEN, HIDDEN_ROW
from ralnode.namespace.model.folders import IMPLIED, is_implied
from ralnode.namespace.model.rows import NEVER, Kind, Row, decode_facts, entry_of, folders_above, shown, split
from ralnode.namespace.model.table import BELOW, COLUMNS, EVERYWHERE, Table
from ralnode.namespace.model.trash import TRASH_ONLY
from ralnode.namespace.query.by_path import scan_subfolders
from ralnode.namespace.query.deleted_files import DeletedFile, deleted_files, group_deletions
from ralnode.namespace.query.deleted_folders import empty_folders
from ralnode.namespace.query.trash_summary import Deleted, list_deleted
from ralnode.namespace.renames.followed_rows import stored_path_at, with_followed
from ralnode.namespace.renames.versions import Lineages
from ralnode.util.folders import is_within, joined, moved_path

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class DirEntry:
    """A file or folder under the path at which it is shown."""

    path: str
    row: Row | None
    """The entry's row, or None for a folder that exists only because it contains something."""

    @property
    def name(self) -> str:
        return split(self.path)[1]

    @property
    def is_folder(self) -> bool:
        return self.row is None or self.row.content.kind in (Kind.FOLDER, Kind.DAG)


class _Entry(Protocol):
    @property
    def path(self) -> str: ...

    @property
    def is_folder(self) -> bool: ...


type _Convert[E] = Callable[[Table, str, Sequence[Any]], E]


def _dir_entry(table: Table, path: str, columns: Sequence[Any]) -> DirEntry:
    return DirEntry(path, table.row(columns))


@dataclass(frozen=True, slots=True)
class Version:
    """One event in a file's history. `what` is "added", "changed", "renamed" or "deleted". For a rename, `other` is the
    name before or after.
    """

    row: Row
    what: str
    machine: str
    other: str = ""
    is_mode_change: bool = False
    user: str = ""


class ReadTransaction:
    """The queries on one connection, which may be separate from the writing one."""

    def __init__(self, table: Table) -> None:
        self.table = table

    def run(self, query: Callable[[ReadTransaction], T]) -> T:
        """Call a query in one SQL transaction, so that all its statements see the same state of the table."""
        self.table.db.execute("BEGIN")
        try:
            return query(self)
        finally:
            self.table.db.commit()

    def stat(self, path: str) -> DirEntry | None:
        """Return the file or folder at a path, or None if nothing is there."""
        found = self.table.shown_at(path) if path else None
        return DirEntry(path, found) if found is not None or not path or self.table.has_below(path) else None

    def everything(self, folder: str = "") -> Iterator[tuple[str, Row]]:
        """Yield the shown path and row of each file and each folder row below a folder, at any depth. Listing the whole
        pool omits hidden rows.
        """
        found = self.table.db.execute(
            f"SELECT r.shown, {COLUMNS} FROM rows r WHERE r.shown IS NOT NULL AND {BELOW if folder else EVERYWHERE}",
            {"path": folder},
        )
        for name, *row in found:
            if folder or not row[2].startswith(HIDDEN):
                yield joined(row[2], name), self.table.row(row)

    def origin(self, path: str) -> str:
        """Return the machine and local path from which a path's top-level name was added, or ""."""
        found = self.table.db.execute("SELECT origin FROM entries WHERE name = ?", (entry_of(path),)).fetchone()
        return found[0] if found else ""

    def files_in(self, folder: str) -> dict[str, Row]:
        """Return the rows directly in a folder, by shown name. Subfolders without a row are left out."""
        found = self.table.db.execute(
            f"SELECT r.shown, {COLUMNS} FROM rows r WHERE r.parent = ? AND r.shown IS NOT NULL", (folder,)
        )
        return {name: self.table.row(row) for name, *row in found}

    def below(self, path: str) -> Iterator[tuple[str, Row]]:
        """Yield the shown paths and rows at and below a path, except the rows of implied folders."""
        found = self.table.shown_at(path) if path else None
        if found is not None and not is_implied(found):
            yield path, found
        yield from (each for each in self.everything(path) if not is_implied(each[1]))

    def page(self, folder: str, start: str = "", limit: int = 1000) -> Sequence[DirEntry]:
        """List up to `limit` entries of a folder, beginning at `start` inclusive.

        The order is the byte order of `name` for files and `name/` for folders. The cost depends on the page's size,
        not on the folder's.
        """
        with closing(self.entries(folder, start, _dir_entry)) as entries:
            return list(islice(entries, limit))

    def entries[E: _Entry](self, folder: str, start: str, convert: _Convert[E]) -> Generator[E | DirEntry]:
        """Yield a folder's entries in the order of `page`. `convert` makes an entry from a path and its `COLUMNS`.

        `a/` sorts after `a-b`, so each subfolder is held back until no earlier name can follow.
        """
        name, _, rest = start.partition("/")
        start = name + "0" if rest else start  # "0" comes after "/"
        waiting: list[E | DirEntry] = []
        for cut, char in enumerate(start):
            if cut and (char < "/" or start[cut:] == "/"):
                above = self.stat(joined(folder, start[:cut]))
                if above is not None and above.is_folder and not above.path.startswith(HIDDEN):
                    waiting.append(above)
        with closing(self._files(folder, start, convert)) as files, closing(self._folders(folder, start)) as folders:
            # Python orders texts as SQLite orders their UTF-8.
            ordered: Iterable[E | DirEntry] = merge(files, folders, key=attrgetter("path"))
            for entry in ordered:
                if entry.path.startswith(HIDDEN):
                    continue
                while waiting and not _comes_before(entry.path, waiting[-1].path):
                    yield waiting.pop()
                if not entry.is_folder:
                    yield entry
                elif not waiting or waiting[-1].path != entry.path:
                    waiting.append(entry)
        yield from reversed(waiting)

    def _files[E](self, folder: str, start: str, convert: _Convert[E]) -> Generator[E]:
        """Yield the entries of a folder that have a row, including subfolders, in the order of their names."""
        query = f"SELECT {COLUMNS}, r.shown FROM rows r WHERE r.parent = ? AND r.shown >= ? ORDER BY r.shown"
        prefix = joined(folder, "")
        with closing(self.table.db.execute(query, (folder, start))) as rows:
            for row in rows:
                yield convert(self.table, prefix + row[-1], row)

    def _folders(self, folder: str, start: str) -> Generator[DirEntry]:
        """Yield the nonempty subfolders in the order of their names, some of them twice."""
        for relative in scan_subfolders(self.table, folder, "FROM rows WHERE shown IS NOT NULL", start):
            yield DirEntry(joined(folder, entry_of(relative)), None)

    # --- time -------------------------------------------------------------------------------------------------------

    def at(self, path: str, time_ms: int) -> Sequence[Row]:
        """List the rows that were live at and below a path at a time, sorted by path. Conflict copies have the path
        under which they were shown. Listing the whole pool omits hidden rows.

        If a folder had another name at that time, the rows have its present one; see `stored_path_at`.
        """
        stored = stored_path_at(self.table, path, time_ms)
        rows = self._stored_at(stored, time_ms)
        return rows if stored == path else [replace(row, path=moved_path(row.path, stored, path)) for row in rows]

    def _stored_at(self, path: str, time_ms: int) -> Sequence[Row]:
        parent, name = split(path)
        below = BELOW if path else f"NOT {HIDDEN_ROW}"
        where = f"r.born <= :time AND r.ended > :time AND ((r.parent = :parent AND r.name = :name) OR {below})"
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
        """Return the rows that one path had at a time, with the paths under which they were shown. `exact` is the path
        that was requested by name.
        """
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
        """Return the rows of the latest deletion at and below a path."""
        return self.rows_of_deletion(next(self.files_by_deletion(path), []))

    def files_by_deletion(self, path: str, until_ms: int = NEVER) -> Iterator[list[DeletedFile]]:
        """Yield the files of each deletion at and below a path up to a time, newest first; see deleted_files.py.

        Empty folders count only if no deleted file is below the path.
        """
        files = [file for file in deleted_files(self.table, path) if file.deleted_ms <= until_ms]
        if all(file.path == path for file in files):
            files += [folder for folder in empty_folders(self.table, path) if folder.deleted_ms <= until_ms]
        return group_deletions(self.table, files)

    def rows_of_deletion(self, files: Sequence[DeletedFile]) -> list[Row]:
        """Return the newest row of each path of a deletion, under its present path and sorted by that."""
        keys = {file.path: file.key for file in reversed(files)}
        return [replace(self.table.by_key(keys[each]), path=each) for each in sorted(keys)]

    def versions_below(self, path: str) -> Sequence[Row]:
        """List all versions that still have content, of a file or of everything that is or was in a folder.

        They include the folder's rows under its earlier names, and the file's versions under its own. So the caller must
        check who may read each of them.
        """
        where, values = with_followed(self.table, path)
        found = {row.id: row for row in self.table.rows(f"(+r.root != x'' OR +r.kind = 2) AND {where}", **values)}
        found |= {row.id: row for row in self._versions_of_file(path)}
        return list(found.values())

    def _versions_of_file(self, path: str) -> list[Row]:
        """List the versions with content that the file at a present path has had under any name."""
        keys = [life.key for life in Lineages(self.table).versions_of(path)]
        return [row for row in map(self.table.by_key, keys) if row.content.root or row.content.kind is Kind.LINK]

    def earlier_path(self, path: str, time_ms: int) -> str:
        """Return the stored path that a file had at a time, if nothing was at its present one. Otherwise return ""."""
        if self.table.has_below(path) or self.at(path, time_ms):
            return ""
        versions = [row for row in self._versions_of_file(path) if row.born <= time_ms < row.ended]
        return min(versions, key=lambda row: row.born).path if versions else ""

    def versions_at(self, path: str) -> Sequence[Row]:
        """List one file's versions, newest first. It takes two queries, since one with OR reads the whole folder."""
        parent, name = split(path)
        shown_here = "r.parent = :parent AND r.shown = :name AND r.name != :name"
        conflict_copies = self.table.rows(shown_here, parent=parent, name=name)
        files = (row for row in (*self.table.ever_at(path), *conflict_copies) if row.content.kind is Kind.FILE)
        return sorted((row for row in files if row.content.root), key=lambda row: row.born, reverse=True)

    def history(self, path: str, limit: int, until_ms: int | None = None) -> list[Version]:
        """List up to `limit` changes at and below a path, newest first, leaving out those after `until_ms`."""
        rows = [row for row in self.versions_below(path) if not row.path.startswith(HIDDEN)]
        versions_by_path: dict[str, list[Row]] = {}
        for row in sorted(rows, key=lambda row: row.born):
            versions_by_path.setdefault(row.path, []).append(row)
        all_births = {row.born for row in rows}
        events: list[tuple[int, Version]] = []
        for versions in versions_by_path.values():
            events += _events_of_path(versions, all_births)
        events = _without_repeated_moves(events, path)
        if until_ms is not None:
            events = [(time_ms, event) for time_ms, event in events if time_ms <= until_ms]
        events.sort(key=itemgetter(0), reverse=True)
        links = LinkMoves(self.table)
        return [self._with_author_and_rename(event, links) for _, event in events[:limit]]

    def latest_files(self, entry: str) -> list[Row]:
        """List the current files among the newest rows of a top-level name. The cost does not grow with the pool."""
        where = "r.entry = (SELECT id FROM entries WHERE name = :entry) ORDER BY r.born DESC LIMIT 50"
        return [row for row in self.table.rows(where, entry=entry) if row.ended == NEVER and row.content.root]

    def _with_author_and_rename(self, version: Version, links: LinkMoves) -> Version:
        """Return the event with its machine and user, and as a rename if it was one. This reads all rows with the same
        content.
        """
        row, what = version.row, version.what
        is_link, other = row.content.kind is Kind.LINK, ""
        if what == "deleted":
            other = links.moved_to(row) if is_link else self._moved("r.born = :time", row, row.ended)
        elif what == "added":
            other = links.moved_from(row) if is_link else self._moved("r.ended = :time", row, row.born)
        machine = "" if what == "deleted" else self.table.machine_of(row.id.writer)
        user = ended_by(self.table, row) if what == "deleted" else written_by(self.table, row)
        return Version(row, "renamed" if other else what, machine, other, version.is_mode_change, user)

    def _moved(self, condition: str, row: Row, time: int) -> str:
        """Return the path from or to which a row was moved in the change at `time`, or ""."""
        if not row.content.root:
            return ""
        found = self.table.with_root(row.content.root, condition, time=time)
        return next((each.path for each in found if each.path != row.path and not each.path.startswith(HIDDEN)), "")

    def deleted(self, folder: str, limit: int, words: str = "") -> list[Deleted]:
        """List up to `limit` deleted files and folders below a folder, newest first. `words` search their names."""
        return list_deleted(self.table, folder, limit, words)

    def trash_bytes(self) -> int:
        """Return the size of the contents that only old versions and deleted files have."""
        return self.table.number(f"SELECT total(size) FROM {TRASH_ONLY}")


class LinkMoves:
    """Finds the other name of a symbolic link that was moved. A link has no root by which to find it.

    An instance serves one query. It reads all links once, when it is first asked about a link.
    """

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


def _events_of_path(versions: Sequence[Row], all_births: set[int]) -> list[tuple[int, Version]]:
    """List the additions, changes and deletions of one path with their times, but without authors and renames.

    `versions` lists the oldest first. `all_births` has the times at which rows began at any path of the query.
    """
    ends = {row.ended for row in versions}
    births = {row.born for row in versions}
    events = []
    previous: Row | None = None
    for row in versions:
        follows_expired_version = previous is not None and previous.was_rewritten and previous.ended < row.born
        what = "changed" if row.born in ends or follows_expired_version else "added"
        is_mode_change = previous is not None and _is_mode_change(previous, row)
        events.append((row.born, Version(row, what, machine="", is_mode_change=is_mode_change)))
        if row.ended != NEVER:
            was_replaced = row.ended in births or row.was_rewritten
            was_expanded = row.content.kind is Kind.DAG and row.ended in all_births
            if not (was_replaced or was_expanded):
                events.append((row.ended, Version(row, "deleted", machine="")))
        previous = row
    return events


def _without_repeated_moves(events: Sequence[tuple[int, Version]], path: str) -> list[tuple[int, Version]]:
    """Leave out what other names say of a move that is listed at its destination.

    That is the end of the moved row. If it replaced a file, it is the whole row, which was a program's temporary file.
    """
    arrivals = {(event.row.content.root, time_ms): event.what for time_ms, event in events if event.what != "deleted"}

    def is_repeated(event: Version) -> bool:
        arrival = arrivals.get((event.row.content.root, event.row.ended))
        if arrival is None or is_within(event.row.path, path):
            return False
        return event.what == "deleted" or (event.what == "added" and arrival == "changed")

    return [(time_ms, event) for time_ms, event in events if not is_repeated(event)]


def _is_mode_change(earlier: Row, row: Row) -> bool:
    """Tell whether a row replaced another with the same content and other permissions."""
    if earlier.ended != row.born or earlier.content != row.content:
        return False
    old, new = decode_facts(earlier.facts), decode_facts(row.facts)
    return old.target == new.target and (old.mode, old.is_executable) != (new.mode, new.is_executable)


def _comes_before(path: str, folder: str) -> bool:
    """Tell whether a path, which does not sort before `folder`, equals it or sorts before `folder/`."""
    return path.startswith(folder) and path[len(folder) : len(folder) + 1] < "/"
