"""Summarises the trash: the listing of deleted files, and the space that emptying it frees.

The listing takes one query over the ended rows, and builds no `Row` for each, since there may be millions.
`ReadTransaction` and the removal commands call this module.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import groupby, islice
from operator import itemgetter
from typing import Final

from ralnode.namespace.model.encodings import HIDDEN, HIDDEN_ROW, HOLD_OFFSET
from ralnode.namespace.model.folders import is_vacant
from ralnode.namespace.model.rows import NEVER, folders_above, joined, split
from ralnode.namespace.model.table import BELOW, EVERYWHERE, Table, within
from ralnode.namespace.model.trash import ENDED
from ralnode.namespace.query.patterns import Pattern

SAME_DELETION_MS: Final = 60_000
"""Removals within this time of each other count as one deletion, because file managers delete a folder file by file."""
_SHOWN: Final = "SELECT 1 FROM rows s WHERE s.shown IS NOT NULL AND"
_LAST_ROWS: Final = f"""
WITH last AS (
    SELECT parent, name, root, ended, size, until, iif(count(*) > 1, group_concat(ended), '') AS ends,
        iif(kind = 2, facts, NULL) AS link,
        iif(parent = '', name, parent || '/' || name) AS path, max(printf('%019d%019d', ended, born))
    FROM rows r WHERE r.until < {NEVER} AND (r.root != x'' OR r.kind = 2) AND {{where}} GROUP BY +parent, name)
SELECT parent, name, ended, size, until - {HOLD_OFFSET}, ends FROM last
WHERE CASE WHEN root != x'' AND (root, ended) IN (
    SELECT r.root, r.born FROM (SELECT DISTINCT root FROM last) t CROSS JOIN rows r ON r.root = t.root
    WHERE r.root != x'' AND r.born >= (SELECT min(ended) FROM last) AND NOT {HIDDEN_ROW})
THEN 0 WHEN link IS NOT NULL AND (link, ended) IN (SELECT facts, born FROM rows WHERE kind = 2)
THEN 0 ELSE NOT (
    EXISTS ({_SHOWN} s.parent = last.parent AND s.shown = last.name) OR EXISTS ({_SHOWN} s.parent = path)
    OR EXISTS ({_SHOWN} s.parent >= path || '/' AND s.parent < path || '0')) END
"""
"""Selects each path's last ended row, with the end times of all its versions, unless the file was moved or the path is
in use.

With NOT in place of CASE, SQLite would search the whole list for a NULL each time.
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
class _Sum:
    """The totals of the files at or below one path that were deleted at the same time."""

    example: str
    file_count: int = 0
    size_bytes: int = 0
    until_ms: int = NEVER
    is_below: bool = False


def list_deleted(table: Table, folder: str, limit: int, words: str = "") -> list[Deleted]:
    """List the deleted files below a folder, at any depth, newest first. A folder that is gone entirely is one item.

    With `words`, the items are all deleted files and folders whose own name matches, also inside deleted folders.
    Moved files are left out: their old row ended in the change that created the new one.
    """
    lines: dict[str, dict[int, _Sum]] = {}
    pattern = Pattern(words) if words.strip() else None
    where, values = BELOW if folder else EVERYWHERE, {"path": folder}
    if pattern:
        where += f" AND {_MAY_MATCH}"
        values["fragment"] = pattern.ascii_fragment
    found = table.db.execute(_LAST_ROWS.format(where=where), values)
    for parent, rows in groupby(found, itemgetter(0)):
        gone = _listed_folders(table, folder, parent, pattern)
        for _, name, ended, size_bytes, until_ms, ends in rows:
            path = joined(parent, name)
            has_own_line = pattern.matches(name) if pattern else not gone
            for listed in (*gone, path) if has_own_line else gone:
                by_time = lines.setdefault(listed, {})
                for time in (ended, *map(int, ends.split(","))) if ends else (ended,):
                    if time not in by_time:
                        by_time[time] = _Sum(path)
                total = by_time[ended]
                total.file_count += 1
                total.size_bytes += size_bytes
                total.until_ms = min(total.until_ms, until_ms)
                total.is_below |= listed != path
    return list(islice(_latest_first(table, lines), limit))


def _listed_folders(table: Table, top: str, parent: str, pattern: Pattern | None) -> list[str]:
    """Return the deleted folders below `top` whose items include the files of `parent`. That is the outermost one, or in
    a search each one that matches.
    """
    above = (each for each in (*folders_above(parent), parent) if len(each) > len(top))
    wanted = (each for each in above if pattern is None or pattern.matches(split(each)[1]))
    gone = (each for each in wanted if is_vacant(table, each, table.shown_at(each)))
    return list(gone if pattern else islice(gone, 1))


def _latest_first(table: Table, lines: dict[str, dict[int, _Sum]]) -> Iterator[Deleted]:
    for path in sorted(lines, key=lambda path: max(lines[path]), reverse=True):
        times, sums = sorted(lines[path], reverse=True), list[_Sum]()
        for later, time in zip([times[0], *times], times, strict=False):
            if time < later - SAME_DELETION_MS:
                break
            sums.append(lines[path][time])
        is_folder = any(each.is_below for each in sums)
        if not path.startswith(HIDDEN):
            table.ever_at(sums[0].example)  # raises if the row that gives the line its name is damaged
            counts = sum(each.file_count for each in sums), sum(each.size_bytes for each in sums)
            yield Deleted(path, is_folder, *counts, times[0], min(each.until_ms for each in sums))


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
