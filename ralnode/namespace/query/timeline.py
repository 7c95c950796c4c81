"""Presents history as S3 versioning needs it: the versions and deletions of one file, and the names in a folder that
have any.

A file's deletion has no row of its own. It is inferred from a row that ended while no other row of its path continued.
Versions and deletions with a hide marker (model/hide_markers.py) are left out. files/tree/versions.py calls this
module, which only reads.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from heapq import merge
from itertools import islice
from typing import Final, NamedTuple

from ralnode.namespace.model.encodings import HIDDEN
from ralnode.namespace.model.hide_markers import DELETION, END, VERSION, hidden_parts, is_hidden_sql, original_of
from ralnode.namespace.model.rows import NEVER, Dot, Kind, Row
from ralnode.namespace.model.table import Table
from ralnode.namespace.query.by_path import scan_subfolders
from ralnode.namespace.retention.path_versions import last_ended, latest_ended
from ralnode.util.folders import joined

_KEPT: Final = (
    f"FROM rows r INDEXED BY by_place WHERE kind = {Kind.FILE} AND (root != x'' OR facts = x'{DELETION.hex()}') "
    f"AND (ended = {NEVER} OR NOT ({is_hidden_sql(VERSION)} AND {is_hidden_sql(END)}))"
)
"""Selects the file rows that gateways can see. It includes live rows, because a search for ended rows alone would scan
all live rows in between, for every page.
"""
_READ_GROWTH: Final = 4
"""`newest_steps` first reads this many ended rows, and then this many times as many whenever it needs more."""


class Step(NamedTuple):
    """One event in a file's timeline: the version that a row stores, or the deletion that ended the row."""

    row: Row
    is_deletion: bool

    @property
    def time_ms(self) -> int:
        return self.row.ended if self.is_deletion else original_of(self.row).born

    @property
    def id(self) -> Dot:
        return self.row.id if self.is_deletion else original_of(self.row).id


def timeline(table: Table, path: str) -> list[Step]:
    """List a file's current state and then its past, newest first. If no file is there now, the first step is a
    deletion.
    """
    if path.startswith(HIDDEN):
        return []
    return _steps_since(table, path, table.ever_at(path), 0)


def newest_steps(table: Table, path: str) -> Iterator[Step]:
    """Yield the steps of `timeline`, and read older rows only as they are needed. Change no row meanwhile.

    The first step is the current state, whatever its time. The times of the others never increase.
    """
    if path.startswith(HIDDEN):
        return
    if not table.has_rows_at(path):  # a conflict copy may still be shown here
        yield from _steps_since(table, path, [], 0)
        return
    live = table.live_at(path)
    row_count, yielded_count, since_ms = 1, 0, NEVER
    while since_ms:
        row_count *= _READ_GROWTH
        ended, since_ms = latest_ended(table, path, row_count)
        steps = _steps_since(table, path, live + ended, since_ms)
        yield from steps[yielded_count:]
        yielded_count = len(steps)


def steps_after(table: Table, path: str, time_ms: int) -> Iterator[Step]:
    """Yield the steps of `timeline` that are later than a time."""
    for place, step in enumerate(newest_steps(table, path)):
        if step.time_ms > time_ms:
            yield step
        elif place > 0:
            return


def _steps_since(table: Table, path: str, recent: Iterable[Row], since_ms: int) -> list[Step]:
    """List the start of a timeline, back to a time. `recent` must have all rows that are live or ended since then."""
    file_rows = [row for row in recent if row.content.kind is Kind.FILE]
    shown = table.shown_at(path)
    live = _shown_with_twins(shown, file_rows)
    ended = [row for row in file_rows if row.ended != NEVER]
    versions = [Step(row, is_deletion=False) for row in visible(table, live + ended)]
    deletions = [Step(row, is_deletion=True) for row in _deleted(ended + live) if END not in hidden_parts(table, row)]

    def is_current(step: Step) -> bool:
        return step.row == shown and not step.is_deletion

    steps = [step for step in versions + deletions if is_current(step) or step.time_ms >= since_ms]
    steps.sort(key=lambda step: (is_current(step), step.time_ms, step.is_deletion, step.id), reverse=True)
    if live or not steps or steps[0].is_deletion:
        return steps

    # The file is gone, yet its newest step is a version: the successor has expired, or writes were concurrent.
    final_deletion = Step(steps[0].row, is_deletion=True)
    earlier_steps = [step for step in steps if step != final_deletion]
    return [final_deletion, *earlier_steps]


def _shown_with_twins(shown: Row | None, rows: Sequence[Row]) -> list[Row]:
    """Return the shown row followed by its live twins among `rows`, or nothing unless a file is shown."""
    if shown is None or shown.content.kind is not Kind.FILE:
        return []
    twins = [row for row in rows if row.ended == NEVER and row != shown and row.twin_key == shown.twin_key]
    return [shown, *twins]


def deletion(table: Table, path: str) -> Step | None:
    """Return the first step of a timeline if it is a deletion, usually without reading the other steps."""
    if path.startswith(HIDDEN) or table.kind_at(path) is Kind.FILE:
        return None
    last = last_ended(table, path, Kind.FILE) if table.has_rows_at(path) else None
    if last and (END in hidden_parts(table, last) or not (last.content.root or _is_deletion(last))):
        return next(newest_steps(table, path), None)
    return Step(last, True) if last else None


def visible(table: Table, rows: Iterable[Row]) -> list[Row]:
    """Return one row for each version that has content and is not hidden. A live row is never hidden."""
    found: dict[Dot, Row] = {}
    for row in sorted(rows, key=lambda row: (row.ended, row.born, row.id)):
        if row.content.root and (row.ended == NEVER or VERSION not in hidden_parts(table, row)):
            found[original_of(row).id] = row
    return sorted(found.values(), key=lambda row: original_of(row).born, reverse=True)


def _deleted(rows: Sequence[Row]) -> Iterator[Row]:
    """Yield the rows of one path after whose end the path had no file. An erased row leaves no deletion."""
    yield from (row for row in rows if _is_deletion(row))
    last: Row | None = None
    for row in sorted((row for row in rows if not _is_deletion(row)), key=lambda row: (row.born, row.id)):
        if last and last.ended < row.born and last.content.root and not last.was_rewritten:
            yield last
        if last is None or row.ended >= last.ended:
            last = row
    if last and last.ended != NEVER and last.content.root:
        yield last


def _is_deletion(row: Row) -> bool:
    return row.facts == DELETION and not row.content.root


def kept_names(table: Table, folder: str, start: str, limit: int) -> list[str]:
    """List `name` for files with a kept version and `name/` for folders with such files, in order, from `start` on."""
    names = merge(_files(table, folder, start), _folders(table, folder, start))
    visible_names = (name for name in names if name >= start and not joined(folder, name).startswith(HIDDEN))
    return list(islice(visible_names, limit))


def _files(table: Table, folder: str, start: str) -> Iterator[str]:
    query = (
        f"SELECT name {_KEPT} AND parent = ? AND name >= ? AND (ended < {NEVER} OR shown = name) ORDER BY name LIMIT 1"
    )
    while found := table.db.execute(query, (folder, start)).fetchone():
        yield found[0]
        start = found[0] + "\x01"


def _folders(table: Table, folder: str, start: str) -> Iterator[str]:
    """Yield `name/` for each subfolder with kept files, in order. The index has `a` before `a-b`, but `a/` sorts after
    `a-b/`, so each folder is held back until the scan has passed its place.
    """
    held_back = _folders_before_scan(table, joined(folder, ""), start)
    for relative in scan_subfolders(table, folder, _KEPT, start):
        name, slash, _ = relative.partition("/")
        passed = sorted(each for each in held_back if each < name + slash)
        yield from passed
        held_back.difference_update(passed)
        held_back.add(f"{name}/")
    yield from sorted(held_back)


def _folders_before_scan(table: Table, prefix: str, start: str) -> set[str]:
    """Return `name/` for the subfolders with kept files that a scan of the index from `start` would miss.

    A listing from `a-b` must include `a/`, although the index has the parent `a` before `a-b`.
    """
    query = f"SELECT 1 {_KEPT} AND parent = ?"
    missed = set()
    for length, next_char in enumerate(start):
        if length and next_char <= "/":
            name = start[:length]
            if table.db.execute(query, (prefix + name,)).fetchone():
                missed.add(f"{name}/")
        if next_char == "/":
            break
    return missed
