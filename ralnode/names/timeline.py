"""History by name: the versions and deletions of one file, and the names in a folder that have any. Only reads.

No row records a deletion. It is worked out from a row that ended while no other of its path went on.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from heapq import merge
from itertools import islice
from typing import Final, NamedTuple

from ralnode.core.files import HIDDEN
from ralnode.names.rows import NEVER, Kind, Row, joined
from ralnode.names.table import Table

_KEPT: Final = f"FROM rows INDEXED BY by_place WHERE kind = {Kind.FILE} AND root != x''"
"""Live rows too: a search for ended ones alone would read all live rows in between, for every page."""


class Step(NamedTuple):
    """The beginning of a row, or its end."""

    row: Row
    is_deletion: bool

    @property
    def time_ms(self) -> int:
        return self.row.ended if self.is_deletion else self.row.born


def timeline(table: Table, path: str) -> list[Step]:
    """List what holds for a file now, and then its past, newest first, back to the oldest version that has content."""
    if path.startswith(HIDDEN):
        return []
    past = [row for row in table.ever_at(path) if row.content.kind is Kind.FILE and row.ended != NEVER]
    shown = table.shown_at(path)
    present = [shown] if shown and shown.content.kind is Kind.FILE else []
    steps = [Step(row, False) for row in past if row.content.root]
    steps += [Step(row, True) for row in _deleted([*past, *present])]
    steps.sort(key=lambda step: (step.time_ms, step.is_deletion, step.row.id), reverse=True)
    steps[:0] = [Step(row, False) for row in present]
    while steps and steps[-1].is_deletion:
        steps.pop()
    return steps


def _deleted(rows: Sequence[Row]) -> Iterator[Row]:
    """Yield the rows of one path after whose end it had no file."""
    last: Row | None = None
    for row in sorted(rows, key=lambda row: (row.born, row.id)):
        if last and last.ended < row.born and not last.was_rewritten:
            yield last
        if last is None or row.ended >= last.ended:
            last = row
    if last and last.ended != NEVER:
        yield last


def kept_names(table: Table, folder: str, start: str, limit: int) -> list[str]:
    """List `name` for files with a kept version and `name/` for folders with such files, in order, from `start` on."""
    names = merge(_files(table, folder, start), _folders(table, folder, start))
    return list(
        islice((name for name in names if name >= start and not joined(folder, name).startswith(HIDDEN)), limit)
    )


def _files(table: Table, folder: str, start: str) -> Iterator[str]:
    query = (
        f"SELECT name {_KEPT} AND parent = ? AND name >= ? AND (ended < {NEVER} OR shown = name) ORDER BY name LIMIT 1"
    )
    while found := table.db.execute(query, (folder, start)).fetchone():
        yield found[0]
        start = found[0] + "\x01"


def _folders(table: Table, folder: str, start: str) -> Iterator[str]:
    """The index has `a` before `a-b`, but `a/` comes after `a-b/`: a folder waits until the search has passed its place."""
    prefix, ask = joined(folder, ""), table.db.execute
    earlier = (start[:cut] for cut, char in enumerate(start) if cut and char <= "/" and "/" not in start[:cut])
    waiting = {f"{name}/" for name in earlier if ask(f"SELECT 1 {_KEPT} AND parent = ?", (prefix + name,)).fetchone()}
    query = f"SELECT parent {_KEPT} AND parent >= ? AND parent < ? ORDER BY parent LIMIT 1"
    at, end = prefix + (start or "\x01"), f"{folder}0" if folder else b""  # "0" comes after "/", and bytes after text
    while found := ask(query, (at, end)).fetchone():
        name, slash, _ = found[0][len(prefix) :].partition("/")
        passed = sorted(each for each in waiting if each < name + slash)
        yield from passed
        waiting = waiting.difference(passed) | {f"{name}/"}
        at = prefix + name + ("0" if slash else "\x01")
    yield from sorted(waiting)
