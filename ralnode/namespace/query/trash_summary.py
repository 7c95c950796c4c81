"""Summarises the trash: the listing of deleted files, and the space that emptying it frees.

The listing takes one query over the ended rows, and builds no `Row` for each, since there may be millions.
`ReadTransaction` and the removal commands call this module.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import groupby, islice, pairwise
from operator import itemgetter
from typing import Final, TypeAlias

from ralnode.namespace.model.encodings import HIDDEN, HIDDEN_ROW, HOLD_OFFSET
from ralnode.namespace.model.folders import is_vacant
from ralnode.namespace.model.rows import NEVER, Kind, folders_above, split
from ralnode.namespace.model.table import BELOW, EVERYWHERE, Table, within
from ralnode.namespace.model.trash import ENDED
from ralnode.namespace.query.patterns import Pattern
from ralnode.util.folders import joined

SAME_DELETION_MS: Final = 60_000
"""Removals within this time of each other count as one deletion, because file managers delete a folder file by file."""

_LAST_ENDED_ROWS: Final = f"""
    SELECT parent, name, root, ended, size, until,
        iif(count(*) > 1, group_concat(ended), '') AS all_ends,
        iif(kind = {Kind.LINK:d}, facts, NULL) AS link_facts,
        iif(parent = '', name, parent || '/' || name) AS path,
        max(printf('%019d%019d', ended, born))
    FROM rows r
    WHERE r.until < {NEVER} AND (r.root != x'' OR r.kind = {Kind.LINK:d}) AND {{where}}
    GROUP BY +parent, name"""
"""Selects the last ended row of each path. If a path has several, `all_ends` lists their end times, with commas.

SQLite takes the plain columns from the row that has the `max`, which compares `ended` and then `born`. The `+` keeps
SQLite from choosing its index for the sake of the grouping.
"""
_IS_MOVED_FILE: Final = f"""
    root != x'' AND (root, ended) IN (
        SELECT r.root, r.born
        FROM (SELECT DISTINCT root FROM last) t CROSS JOIN rows r ON r.root = t.root
        WHERE r.root != x'' AND r.born >= (SELECT min(ended) FROM last) AND NOT {HIDDEN_ROW})"""
"""A file was moved if a row with the same content began when the file's row ended."""
_IS_MOVED_LINK: Final = f"""
    link_facts IS NOT NULL AND (link_facts, ended) IN (SELECT facts, born FROM rows WHERE kind = {Kind.LINK:d})"""
"""A symbolic link has no content, so it is recognised by its facts, which include its target."""
_SHOWN_ROWS: Final = "SELECT 1 FROM rows s WHERE s.shown IS NOT NULL"
_IS_PATH_IN_USE: Final = f"""
    EXISTS ({_SHOWN_ROWS} AND s.parent = last.parent AND s.shown = last.name)
    OR EXISTS ({_SHOWN_ROWS} AND s.parent = path)
    OR EXISTS ({_SHOWN_ROWS} AND s.parent >= path || '/' AND s.parent < path || '0')"""
"""A path is in use if a row is shown at it, directly in it, or further below it."""
_DELETED_FILES: Final = f"""
    WITH last AS ({_LAST_ENDED_ROWS})
    SELECT parent, name, ended, size, until - {HOLD_OFFSET}, all_ends
    FROM last
    WHERE CASE
        WHEN {_IS_MOVED_FILE} THEN 0
        WHEN {_IS_MOVED_LINK} THEN 0
        ELSE NOT ({_IS_PATH_IN_USE})
    END"""
"""Selects the last ended row of each path, unless the file was moved or the path is in use.

With NOT IN in place of CASE, SQLite would search the whole list of moves for a NULL, once for each row.
"""
_MAY_MATCH: Final = """(instr(lower(r.parent || r.name), :fragment)
    OR length(r.parent || r.name) != length(CAST(r.parent || r.name AS BLOB)))"""
"""A filter that skips most rows in a search. SQLite folds only ASCII, so every non-ASCII path passes it."""


@dataclass(frozen=True, slots=True)
class Deleted:
    """A file or a whole folder that can be brought back."""

    path: str
    is_folder: bool
    file_count: int
    size_bytes: int
    deleted_ms: int
    until_ms: int


@dataclass(slots=True)
class _Totals:
    """The totals of the files at or below one listed path that were deleted in the same millisecond."""

    example_path: str
    file_count: int = 0
    size_bytes: int = 0
    until_ms: int = NEVER
    """The time at which the first of these files expires."""
    is_folder: bool = False
    """Whether any of these files lay below the listed path."""


_TotalsByTime: TypeAlias = dict[int, _Totals]
"""The totals of one listed path, by the time of deletion.

The times at which older versions ended have empty totals. They can join two removals into one deletion, as they do in a
restore.
"""


def list_deleted(table: Table, folder: str, limit: int, words: str = "") -> list[Deleted]:
    """List the deleted files below a folder, at any depth, newest first. A folder that is gone entirely is one item.

    With `words`, the items are all deleted files and folders whose own name matches, also inside deleted folders.
    Moved files are left out: their old row ended in the change that created the new one.
    """
    pattern = Pattern(words) if words.strip() else None
    totals_by_path = _sum_deleted_files(table, folder, pattern)
    return list(islice(_newest_first(table, totals_by_path), limit))


def _sum_deleted_files(table: Table, folder: str, pattern: Pattern | None) -> dict[str, _TotalsByTime]:
    """Count each deleted file below a folder towards the paths under which it is listed."""
    where = BELOW if folder else EVERYWHERE
    values = {"path": folder}
    if pattern:
        where += f" AND {_MAY_MATCH}"
        values["fragment"] = pattern.ascii_fragment
    deleted_files = table.db.execute(_DELETED_FILES.format(where=where), values)

    totals_by_path: dict[str, _TotalsByTime] = {}
    for parent, files in groupby(deleted_files, itemgetter(0)):
        listed_folders = _listed_folders(table, folder, parent, pattern)
        for _, name, deleted_ms, size_bytes, until_ms, all_ends in files:
            path = joined(parent, name)
            is_listed_itself = pattern.matches(name) if pattern else not listed_folders
            listed_paths = [*listed_folders, path] if is_listed_itself else listed_folders
            for listed_path in listed_paths:
                by_time = totals_by_path.setdefault(listed_path, {})
                if deleted_ms not in by_time:
                    by_time[deleted_ms] = _Totals(path)
                totals = by_time[deleted_ms]
                totals.file_count += 1
                totals.size_bytes += size_bytes
                totals.until_ms = min(totals.until_ms, until_ms)
                totals.is_folder |= listed_path != path
                if all_ends:
                    _note_older_versions(by_time, path, all_ends)
    return totals_by_path


def _note_older_versions(by_time: _TotalsByTime, path: str, all_ends: str) -> None:
    """Add empty totals for the times at which a file's versions ended."""
    for ended_ms in map(int, all_ends.split(",")):
        if ended_ms not in by_time:
            by_time[ended_ms] = _Totals(path)


def _listed_folders(table: Table, top: str, parent: str, pattern: Pattern | None) -> list[str]:
    """Return the deleted folders below `top` under which the files of `parent` are listed.

    A plain listing has only the outermost deleted folder. A search has every deleted folder whose name matches.
    """
    listed = []
    for folder in (*folders_above(parent), parent):
        if len(folder) <= len(top):
            continue
        if pattern and not pattern.matches(split(folder)[1]):
            continue
        if is_vacant(table, folder, table.shown_at(folder)):
            listed.append(folder)
            if pattern is None:
                break
    return listed


def _newest_first(table: Table, totals_by_path: dict[str, _TotalsByTime]) -> Iterator[Deleted]:
    """Yield the latest deletion of each listed path that is not hidden, newest first."""

    def deleted_ms(path: str) -> int:
        return max(totals_by_path[path])

    for path in sorted(totals_by_path, key=deleted_ms, reverse=True):
        if path.startswith(HIDDEN):
            continue
        removals = _latest_deletion(totals_by_path[path])
        table.ever_at(removals[0].example_path)  # this raises DamagedError if the path comes from a damaged row
        yield Deleted(
            path,
            is_folder=any(each.is_folder for each in removals),
            file_count=sum(each.file_count for each in removals),
            size_bytes=sum(each.size_bytes for each in removals),
            deleted_ms=deleted_ms(path),
            until_ms=min(each.until_ms for each in removals),
        )


def _latest_deletion(by_time: _TotalsByTime) -> list[_Totals]:
    """Return the totals from the newest back to the first pause that is longer than `SAME_DELETION_MS`."""
    times = sorted(by_time, reverse=True)
    removals = [by_time[times[0]]]
    for later_ms, earlier_ms in pairwise(times):
        if later_ms - earlier_ms > SAME_DELETION_MS:
            break
        removals.append(by_time[earlier_ms])
    return removals


def note_trash(table: Table, folder: str) -> None:
    """Remember the contents of the trash at and below a path, for `freed_bytes` in the same transaction."""
    where, values = within(folder)
    table.db.execute("DELETE FROM sizes")
    table.db.execute(
        f"INSERT INTO sizes SELECT root, max(size) FROM rows r WHERE {ENDED} AND {where} GROUP BY +root", values
    )


def freed_bytes(table: Table) -> int:
    """Return the size of the contents that `note_trash` remembered and that no row refers to any more."""
    is_named = "EXISTS (SELECT 1 FROM rows r WHERE r.root = s.root AND r.root != x'')"
    return table.number(f"SELECT total(size) FROM sizes s WHERE NOT {is_named}")
