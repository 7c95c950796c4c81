"""Decides which ended rows are deleted files, and which of them were deleted together. The listing of the trash and the
restore both ask it.

A row is a deleted file unless it was moved or replaced. A name that is in use again hides its deleted file only if it was
taken within a minute, as editors do, or if that file has been brought back.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from functools import cache, partial
from itertools import groupby, islice, pairwise, takewhile
from operator import itemgetter
from typing import Final, NamedTuple, Protocol

from ralnode.api import numbered_paths
from ralnode.namespace.model.authors import noted_times, was_scratch
from ralnode.namespace.model.encodings import HELD_UNINDEXED, HIDDEN, HIDDEN_ROW, HOLD_OFFSET, WAS_REWRITTEN
from ralnode.namespace.model.rows import NEVER, Kind, folders_above, split
from ralnode.namespace.model.table import BELOW, Table
from ralnode.namespace.renames.followed_rows import with_followed
from ralnode.namespace.renames.records import Moves, moves_in
from ralnode.namespace.renames.versions import HAS_OWN_NAME, LIFE_COLUMNS, SAVE_PAUSE_MS, Life, lives_at
from ralnode.util.folders import is_within

SAME_DELETION_MS: Final = 60_000
"""Removals within this time of each other count as one deletion, because file managers delete a folder file by file."""

_HAS_CONTENT: Final = f"(+r.root != x'' OR +r.kind = {Kind.LINK:d})"
_IS_MOVED: Final = f"""CASE
    WHEN r.root != x'' AND (r.root, r.ended) IN moved_contents THEN 1
    WHEN r.kind = {Kind.LINK:d} AND (r.facts, r.ended) IN (SELECT facts, born FROM rows WHERE kind = {Kind.LINK:d}) THEN 1
    ELSE 0 END"""
"""A file was moved if a row with the same content began when the file's row ended. A symbolic link has no content, so it
is recognised by its facts, which include its target.

Without CASE, SQLite would search the whole list of moves for a NULL, once for each row.
"""
_SHOWN: Final = "SELECT 1 FROM rows s WHERE s.shown IS NOT NULL"
_PATH: Final = "iif(r.parent = '', r.name, r.parent || '/' || r.name)"
_LIVES: Final = f"""
    WITH ended AS (SELECT * FROM rows r WHERE r.until < {NEVER} AND {_HAS_CONTENT} AND NOT {HIDDEN_ROW} AND {{where}}),
    moved_contents AS (
        SELECT r.root, r.born FROM (SELECT DISTINCT root FROM ended) t CROSS JOIN rows r ON r.root = t.root
        WHERE r.root != x'' AND r.born >= (SELECT min(ended) FROM ended) AND NOT {HIDDEN_ROW}),
    names AS (
        SELECT DISTINCT parent, name FROM ended r WHERE NOT {_IS_MOVED}
        AND NOT ({WAS_REWRITTEN} AND EXISTS ({_SHOWN} AND s.parent = r.parent AND s.shown = r.name)))
    SELECT {LIFE_COLUMNS}, r.kind, r.size, until - {HOLD_OFFSET}, {HELD_UNINDEXED}, {_IS_MOVED},
        EXISTS ({_SHOWN} AND s.parent = {_PATH}) OR EXISTS ({_SHOWN} AND s.parent >= {_PATH} || '/' AND s.parent < {_PATH} || '0')
        OR EXISTS ({_SHOWN} AND s.parent = r.parent AND s.shown = r.name)
    FROM names t CROSS JOIN rows r INDEXED BY by_place ON r.parent = t.parent AND r.name = t.name WHERE {HAS_OWN_NAME}"""
"""Selects the columns of `_Version` for all rows of each name that may have a deleted file, name by name."""
_LIFE_LENGTH: Final = len(Life._fields)


class _Version(NamedTuple):
    """A row of a name that may have a deleted file."""

    life: Life
    kind: int
    size_bytes: int
    until_ms: int
    is_held: bool
    is_moved: bool
    is_name_in_use: bool

    @property
    def has_content(self) -> bool:
        return bool(self.life.root) or self.kind == Kind.LINK


class DeletedFile(NamedTuple):
    """A file in the trash."""

    key: tuple[int, int]
    """The local id of its row's writer, and the row's number."""
    path: str
    """Its present path."""
    deleted_ms: int
    size_bytes: int
    until_ms: int
    stored_folder: str


def deleted_files(table: Table, path: str, condition: str = "1", **values: str) -> Iterator[DeletedFile]:
    """Yield the deleted files whose present path is at or below `path`. A `condition` on `rows r` may skip some names."""
    if path.startswith(HIDDEN):
        return
    where, place = with_followed(table, path)
    moves = moves_in(table)
    found = table.db.execute(_LIVES.format(where=f"{where} AND {condition}"), {**place, **values})
    for _, rows in groupby(found, itemgetter(2, 3)):
        versions = [_Version(Life(*row[:_LIFE_LENGTH]), *row[_LIFE_LENGTH:]) for row in rows]
        versions.sort(key=lambda each: (each.life.ended, each.life.born))
        by_present_path: dict[str, list[_Version]] = {}
        for version in versions:
            by_present_path.setdefault(moves.carry(version.life.path, version.life.ended), []).append(version)
        for present, same in by_present_path.items():
            if is_within(present, path):
                yield from _deleted_among(table, moves, present, same)


def _deleted_among(table: Table, moves: Moves, present: str, versions: Sequence[_Version]) -> Iterator[DeletedFile]:
    """Yield the deleted files among the rows of one stored and one present path, which are sorted by their ends."""
    first = versions[0].life
    names = [first.path]
    lives = [each.life for each in versions]
    for move, name in moves.steps(first.path, first.ended):
        if name not in names:
            names.append(name)
            arrived = (life for life in lives_at(table, name) if life.born >= move.time_ms)
            lives += [life for life in arrived if moves.carry(name, life.ended) == present]
    by_key = {each.life.key: each for each in versions}
    is_in_use = versions[0].is_name_in_use if present == first.path else table.exists(present)
    next_born_ms = NEVER
    has_successor = False
    later_roots: set[bytes] = set()
    births_beside: dict[bytes, int] | None = None  # read when it is first needed
    for life in sorted(lives, key=lambda each: (each.ended, each.born), reverse=True):
        version = by_key.get(life.key)
        if version and version.has_content and life.ended != NEVER and not version.is_moved:
            is_replaced = has_successor and (
                life.was_rewritten or version.is_held or next_born_ms <= life.ended + SAVE_PAUSE_MS
            )
            is_back = life.root in later_roots
            if (has_successor or is_in_use) and not (is_replaced or is_back):
                if births_beside is None:
                    births_beside = _births_beside(table, names)
                is_back = births_beside.get(life.root, 0) > life.ended
            if not (is_replaced or is_back or _was_expanded(table, version)):
                yield DeletedFile(life.key, present, life.ended, version.size_bytes, version.until_ms, life.parent)
        next_born_ms = min(next_born_ms, life.born)
        if version is None or version.has_content:
            has_successor = True
            later_roots.add(life.root)


def _births_beside(table: Table, paths: Iterable[str]) -> dict[bytes, int]:
    """Return when each content last began under a numbered form of these paths. A deleted file comes back under such a
    name if its own is in use.
    """
    births: dict[bytes, int] = {}
    for path in paths:
        for numbered in takewhile(table.has_rows_at, islice(numbered_paths(path), 1, None)):
            for life in lives_at(table, numbered):
                births[life.root] = max(life.born, births.get(life.root, 0))
    return births


def _was_expanded(table: Table, version: _Version) -> bool:
    """Tell whether a row is an imported folder that ended by being expanded into a row for each file."""
    if version.kind != Kind.DAG:
        return False
    query = f"SELECT 1 FROM rows r WHERE {BELOW} AND +r.born = :time LIMIT 1"
    return table.db.execute(query, {"path": version.life.path, "time": version.life.ended}).fetchone() is not None


class Removal(Protocol):
    """One or more files of one folder that were deleted in the same millisecond."""

    @property
    def key(self) -> tuple[int, int]: ...
    @property
    def path(self) -> str: ...
    @property
    def stored_folder(self) -> str: ...
    @property
    def deleted_ms(self) -> int: ...


def group_deletions[T: Removal](table: Table, removals: Iterable[T]) -> Iterator[list[T]]:
    """Group removals into deletions, newest first.

    A deletion is a run of removals with pauses of at most a minute. If one command removed a folder together with its
    files, the files that were deleted in it before are a deletion of their own. So are the scratch files of a run
    (model/authors.py), which come last: beside its database, a finished journal would undo the last commit.
    """
    ordered = sorted(removals, key=lambda each: each.deleted_ms, reverse=True)
    runs = [ordered[:1]] if ordered else []
    for later, earlier in pairwise(ordered):
        if later.deleted_ms - earlier.deleted_ms > SAME_DELETION_MS:
            runs.append([])
        runs[-1].append(earlier)
    folder_ends = cache(partial(_folder_ends, table))
    noted = noted_times(table, (each.deleted_ms for each in ordered))
    for run in runs:
        remaining, scratch = list[T](), list[T]()
        for removal in run:
            is_scratch = removal.deleted_ms in noted and was_scratch(table, table.by_key(removal.key))
            (scratch if is_scratch else remaining).append(removal)
        while remaining:
            times = {each.deleted_ms for each in remaining}
            together, before = list[T](), list[T]()
            for removal in remaining:
                folders = _folders_of(removal) if len(times) > 1 else ()
                is_earlier = any(end > removal.deleted_ms for each in folders for end in folder_ends(each) & times)
                (before if is_earlier else together).append(removal)
            yield together
            remaining = before
        if scratch:
            yield scratch


def _folders_of(removal: Removal) -> set[str]:
    return {*folders_above(removal.path), *folders_above(f"{removal.stored_folder}/")}


def _folder_ends(table: Table, folder: str) -> set[int]:
    """Return the times at which a folder's own rows were removed."""
    query = f"SELECT r.ended FROM rows r WHERE r.parent = ? AND r.name = ? AND +r.kind = {Kind.FOLDER:d}"
    return {ended_ms for (ended_ms,) in table.db.execute(query, split(folder))}
