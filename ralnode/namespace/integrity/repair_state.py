"""What a damaged or set-back table is known to lack, kept in `meta` until a peer has sent it.

*Holes* are numbers that the table has seen, but whose rows it may have lost. A peer would take them for removals, so a
table with holes sends no news. *Wanted* are the counters that it must reach to have everything again.
"""

from __future__ import annotations

import json
from bisect import bisect_right
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from ralnode.namespace.model.conflicts import resolve
from ralnode.namespace.model.encodings import POLICIES
from ralnode.namespace.model.policy import path_in
from ralnode.namespace.model.rows import NEVER, Dot, Row, Writer
from ralnode.namespace.model.table import Table
from ralnode.namespace.write.batch import WriteBatch

GAPS: Final = "holes"
OPTIONS_AMONG: Final = "options among"
"""Beside holes: the numbers under which lost options may have been written."""
ENDED: Final = "ended"
"""Rows above a counter that was set back, of which this table knew that they had ended."""
WANTED: Final = "wanted"
OPTIONS_LOST: Final = "options lost"
DIFFERING: Final = "differing"
FLAGS: Final = (WANTED, OPTIONS_LOST, DIFFERING)
"""Each is 0 while there is nothing to tell the owner."""


@dataclass(frozen=True, slots=True)
class RowSet:
    runs: Mapping[Writer, Sequence[tuple[int, int]]]
    """Ascending (first, last) for each writer that has any."""

    def __contains__(self, row: Dot) -> bool:
        runs = self.runs.get(row.writer, ())
        index = bisect_right(runs, (row.number, NEVER))
        return index > 0 and row.number <= runs[index - 1][1]

    def store(self, table: Table, key: str) -> None:
        table.set_value(key, json.dumps({writer.hex(): runs for writer, runs in self.runs.items() if runs}))

    @classmethod
    def load(cls, table: Table, key: str) -> RowSet | None:
        if not (text := table.value(key)):
            return None
        return cls({bytes.fromhex(writer): [(a, b) for a, b in runs] for writer, runs in json.loads(text).items()})


def missing_runs(taken: Iterable[tuple[int, int]], first: int, last: int) -> list[tuple[int, int]]:
    """Return the runs of numbers from `first` to `last` that none of these runs has."""
    found = []
    for begin, end in sorted([*taken, (last + 1, last + 1)]):
        if first < begin <= last + 1:
            found.append((first, begin - 1))
        first = max(first, end + 1)
    return found


def has_gaps(table: Table) -> bool:
    return table.db.execute("SELECT 1 FROM meta WHERE key = ? AND value != 0", (GAPS,)).fetchone() is not None


def close_gaps(batch: WriteBatch, filled_by: Sequence[tuple[Writer, str, int, int]]) -> None:
    """Make the counters true again, after all rows of a peer with these writers were merged.

    Where that peer has not seen a hole, the counter goes back to before it. Another peer then sends the rest as news.
    """
    table = batch.table
    if (gaps := RowSet.load(table, GAPS)) is None:
        return
    paths = _name_machines(table, filled_by)
    theirs = {writer: seen for writer, _, seen, _ in filled_by}
    doubted = (RowSet.load(table, OPTIONS_AMONG) if _lack_options(table) else None) or gaps
    ended = dict((RowSet.load(table, ENDED) or RowSet({})).runs)
    for writer, runs in doubted.runs.items():
        filled, before = theirs.get(writer, 0), table.version_vector().get(writer, 0)
        if (seen := next((max(first - 1, filled) for first, last in runs if last > filled), None)) is not None:
            live = _set_back(batch, writer, seen)
            paths.update(row.path for row in live)
            may_live = [*gaps.runs.get(writer, ()), *((row.id.number, row.id.number) for row in live)]
            ended[writer] = [*missing_runs(may_live, seen + 1, before), *ended.get(writer, ())]
    batch.touched.add_roots(resolve(table, paths))
    if ended:
        RowSet(ended).store(table, ENDED)
    for key in (GAPS, OPTIONS_AMONG):
        table.set_value(key, 0)


def _name_machines(table: Table, writers: Sequence[tuple[Writer, str, int, int]]) -> set[str]:
    """Take the lost names of machines from a peer. Returns the paths of conflict copies, which are named after them."""
    query = "UPDATE writers SET machine = ? WHERE writer = ? AND machine = ''"
    if table.db.executemany(query, [(machine, writer) for writer, machine, _, _ in writers]).rowcount > 0:
        return {row.path for row in table.rows("r.shown != r.name")}
    return set()


def _set_back(batch: WriteBatch, writer: Writer, seen: int) -> list[Row]:
    """Lower a writer's counter, and give what lies above it numbers of this node. Returns the live rows among that.

    Where the originals come back, equal versions of a file count as one.
    """
    table, rows = batch.table, batch.rows
    values = {"writer": table.number_of(writer), "seen": seen}
    later = list(table.rows("r.writer = :writer AND r.number > :seen", **values))
    rows.drop([rows.key(row) for row in later])
    rows.changed.difference_update(map(rows.key, later))
    for row in later:
        rows.insert_copy(key := rows.next_key(), row)
        if row.ended != NEVER:  # so that its expiry is told
            rows.changed.add(key)
    above = "WHERE writer = :writer AND number > :seen"
    rows.changed_entries.update(entry for (entry,) in table.db.execute(f"SELECT id FROM entries {above}", values))
    table.db.execute(f"DELETE FROM changes {above}", values)
    table.db.execute("UPDATE writers SET seen = :seen, gone = min(gone, :seen) WHERE id = :writer", values)
    place, number = rows.next_key()
    table.db.execute("UPDATE writers SET gone = ? WHERE id = ?", (number, place))  # peers still hear of expiries
    return [row for row in later if row.ended == NEVER]


def end_returned(batch: WriteBatch) -> None:
    """End the rows that a peer has sent as live, although they had ended before their counter was set back."""
    table = batch.table
    if (ended := RowSet.load(table, ENDED)) is None:
        return
    where = f"r.writer = :writer AND r.number BETWEEN :first AND :last AND r.ended = {NEVER}"
    found = [
        row
        for writer, runs in ended.runs.items()
        for first, last in runs
        for row in table.rows(where, writer=table.number_of(writer), first=first, last=last)
    ]
    batch.end(found)
    batch.touched.add_roots(resolve(table, {row.path for row in found}))
    if settings := {path_in(row.facts) for row in found if row.path.startswith(POLICIES)}:
        batch.policy_changed(settings)
    seen = table.version_vector()
    left = {writer: [run for run in runs if run[1] > seen.get(writer, 0)] for writer, runs in ended.runs.items()}
    if any(left.values()):
        RowSet(left).store(table, ENDED)
    else:
        table.set_value(ENDED, 0)


def beyond(counters: Mapping[Writer, int], seen: Mapping[Writer, int]) -> dict[Writer, int]:
    """Return those counters that are higher than in `seen`."""
    return {writer: number for writer, number in counters.items() if number > seen.get(writer, 0)}


def want(table: Table, counters: Mapping[Writer, int], *, also_if_seen: bool = False) -> None:
    """Record that the table once had these counters. `also_if_seen`: they are holes."""
    if new := counters if also_if_seen else beyond(counters, table.version_vector()):
        wanted = _wanted(table)
        table.set_value(WANTED, json.dumps({each.hex(): n for each, n in (wanted | beyond(new, wanted)).items()}))


def _wanted(table: Table) -> dict[Writer, int]:
    return {bytes.fromhex(writer): number for writer, number in json.loads(table.value(WANTED) or "{}").items()}


def want_options(table: Table, names: Iterable[str], writers: Mapping[Writer, int]) -> None:
    """Record that the copies and priority of these top-level names are unknown, and which `writers` may have set them."""
    if found := sorted({*names, *json.loads(table.value(OPTIONS_LOST) or "[]")}):
        table.set_value(OPTIONS_LOST, json.dumps(found))
        RowSet({writer: [(1, seen)] for writer, seen in writers.items()}).store(table, OPTIONS_AMONG)


def end_wait_if_complete(table: Table) -> None:
    """End the wait for whatever a merge has brought back."""
    if (wanted := _wanted(table)) and not has_gaps(table) and not beyond(wanted, table.version_vector()):
        table.set_value(WANTED, 0)
    if table.value(OPTIONS_LOST) and not _lack_options(table):
        table.set_value(OPTIONS_LOST, 0)


def _lack_options(table: Table) -> bool:
    query = "SELECT 1 FROM entries WHERE name = ? AND said = 0"
    return any(table.db.execute(query, (name,)).fetchone() for name in json.loads(table.value(OPTIONS_LOST) or "[]"))


def note_differing(batch: WriteBatch, count: int) -> None:
    """Record that a merge has found this many files different at equal counters."""
    if count:
        batch.table.set_value(DIFFERING, batch.table.value(DIFFERING) + count)
        batch.touched.notes.append(
            f"the list of files differed from another machine's in {count:,} of them. What only this one had is in the "
            "trash now (ralnode ls --deleted); of two contents both are kept"
        )


def accept(table: Table) -> None:
    """End all warnings. Holes stay, so nothing that is missing here is removed elsewhere."""
    for key in ("lost", *FLAGS):
        table.set_value(key, 0)
