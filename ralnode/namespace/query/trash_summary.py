"""Summarises the trash: the listing of deleted files, and the space that emptying it frees.

deleted_files.py finds the files. No `Row` is built for each, since there may be millions.
`ReadTransaction` and the removal commands call this module.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache, partial
from heapq import nlargest
from typing import Final

from ralnode.namespace.model.authors import ended_by
from ralnode.namespace.model.folders import is_vacant
from ralnode.namespace.model.rows import NEVER, folders_above, split
from ralnode.namespace.model.table import Table, within
from ralnode.namespace.model.trash import ENDED, HAS_PRESENT_CONTENT
from ralnode.namespace.query.deleted_files import DeletedFile, deleted_files, group_deletions
from ralnode.namespace.query.deleted_folders import empty_folders
from ralnode.namespace.query.patterns import Pattern
from ralnode.namespace.renames.followed_rows import PRESENT_PATH, rows_to_erase, with_followed
from ralnode.namespace.renames.records import moves_in

_MAY_MATCH: Final = "(instr(lower({path}), :fragment) OR length({path}) != length(CAST({path} AS BLOB)))"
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
    user: str = ""


@dataclass(slots=True)
class _Totals:
    """The totals of the files of one folder that were deleted in the same millisecond."""

    path: str
    """The present path of one of these files."""
    key: tuple[int, int]
    """The key of that file's row."""
    stored_folder: str
    deleted_ms: int
    file_count: int = 0
    size_bytes: int = 0
    until_ms: int = NEVER
    """The time at which the first of these files expires."""


def list_deleted(table: Table, folder: str, limit: int, words: str = "") -> list[Deleted]:
    """List the deleted files below a folder, at any depth, newest first. A folder that is gone entirely is one item.

    With `words`, the items are all deleted files and folders whose own name matches, also inside deleted folders.
    """
    pattern = Pattern(words) if words.strip() else None
    listed_folders = lru_cache(maxsize=1024)(partial(_listed_folders, table, folder, pattern=pattern))
    items: list[tuple[Deleted, Sequence[DeletedFile | _Totals]]] = []
    totals_by_folder: dict[str, dict[tuple[str, int], _Totals]] = {}
    for file in _files_below(table, folder, pattern):
        parent, name = split(file.path)
        folders = listed_folders(parent)
        if pattern.matches(name) if pattern else not folders:
            items.append((Deleted(file.path, False, 1, file.size_bytes, file.deleted_ms, file.until_ms), [file]))
        for listed in folders:
            _count(totals_by_folder.setdefault(listed, {}), file)
    items += [_latest_deletion(table, path, totals.values()) for path, totals in totals_by_folder.items()]
    empty: dict[str, tuple[Deleted, list[DeletedFile]]] = {}
    for each in sorted(empty_folders(table, folder), key=lambda each: each.deleted_ms):
        for listed in listed_folders(each.path):
            empty[listed] = Deleted(listed, True, 0, 0, each.deleted_ms, each.until_ms), [each]
    items += [item for path, item in empty.items() if path not in totals_by_folder]
    newest = nlargest(limit, items, key=lambda item: item[0].deleted_ms)
    return [_with_user(table, item, removals) for item, removals in newest]


def _with_user(table: Table, item: Deleted, removals: Sequence[DeletedFile | _Totals]) -> Deleted:
    """Add the user to an item, if one user has made all its removals. Raises DamagedError for a damaged row."""
    users = (ended_by(table, table.by_key(each.key)) for each in removals)
    first = next(users)
    return replace(item, user=first) if first and all(user == first for user in users) else item


def _files_below(table: Table, folder: str, pattern: Pattern | None) -> Iterator[DeletedFile]:
    if pattern is None:
        files = deleted_files(table, folder)
    else:
        path = PRESENT_PATH if moves_in(table).all else "r.parent || r.name"
        files = deleted_files(table, folder, _MAY_MATCH.format(path=path), fragment=pattern.ascii_fragment)
    return (file for file in files if file.path != folder)


def _count(totals_by_time: dict[tuple[str, int], _Totals], file: DeletedFile) -> None:
    place = file.stored_folder, file.deleted_ms
    if place not in totals_by_time:
        totals_by_time[place] = _Totals(file.path, file.key, *place)
    totals = totals_by_time[place]
    totals.file_count += 1
    totals.size_bytes += file.size_bytes
    totals.until_ms = min(totals.until_ms, file.until_ms)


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


def _latest_deletion(table: Table, folder: str, all_totals: Collection[_Totals]) -> tuple[Deleted, list[_Totals]]:
    """Describe a deleted folder by its latest deletion, and return that deletion's removals too."""
    removals = next(group_deletions(table, all_totals))
    item = Deleted(
        folder,
        is_folder=True,
        file_count=sum(each.file_count for each in removals),
        size_bytes=sum(each.size_bytes for each in removals),
        deleted_ms=max(each.deleted_ms for each in all_totals),  # an erase must reach a later scratch file too
        until_ms=min(each.until_ms for each in removals),
    )
    return item, removals


def followed_trash_bytes(table: Table, folder: str) -> int:
    """Return the size of the contents that only the trash has, and that a folder has only under its earlier names."""
    if not moves_in(table).earlier_names(folder):
        return 0
    where, values = with_followed(table, folder)
    stored = within(folder)[0]
    contents = (
        f"SELECT root, max(size) AS size FROM rows r WHERE +{ENDED} AND {where} GROUP BY +root HAVING NOT max({stored})"
    )
    return table.number(f"SELECT total(size) FROM ({contents}) r WHERE NOT {HAS_PRESENT_CONTENT}", values)


def note_trash(table: Table, folder: str) -> None:
    """Remember the contents of the trash at and below a path, for `freed_bytes` in the same transaction."""
    where, values = rows_to_erase(table, folder, frees_quota=True)
    table.db.execute("DELETE FROM sizes")
    table.db.execute(
        f"INSERT INTO sizes SELECT root, max(size) FROM rows r WHERE {ENDED} AND {where} GROUP BY +root", values
    )


def freed_bytes(table: Table) -> int:
    """Return the size of the contents that `note_trash` remembered and that no row refers to any more."""
    is_named = "EXISTS (SELECT 1 FROM rows r WHERE r.root = s.root AND r.root != x'')"
    return table.number(f"SELECT total(size) FROM sizes s WHERE NOT {is_named}")
