"""Tracks what a damaged or rolled-back namespace is known to lack, until a peer has sent it.

*Gaps* are dots that the version vector covers, but whose rows may have been lost. A peer would take their absence for
removals, so a table with gaps sends no delta. The *wanted* vector is the version vector that the table must reach to be
complete again. This state is kept in the `meta` table. salvage.py records it, and `NamespaceStore` updates it at each
merge.
"""

from __future__ import annotations

import json
from bisect import bisect_right
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from ralnode.namespace.model.conflicts import resolve
from ralnode.namespace.model.encodings import POLICIES
from ralnode.namespace.model.policy import path_in
from ralnode.namespace.model.rows import NEVER, Dot, Row, Writer
from ralnode.namespace.model.table import Table

if TYPE_CHECKING:
    from ralnode.namespace.write.batch import WriteBatch

GAPS: Final = "holes"
"""The `meta` key of the gaps, as a `DotSet`."""
OPTIONS_DOTS: Final = "options among"
"""The `meta` key of the dots under which the lost options of top-level names may have been written."""
ENDED: Final = "ended"
"""The `meta` key of the dots that were known to have ended when the version vector was lowered below them."""
WANTED: Final = "wanted"
OPTIONS_LOST: Final = "options lost"
"""The `meta` key of the top-level names whose default copies and priority were lost."""
DIFFERING: Final = "differing"
"""The `meta` key of the number of files that differed from a peer's at equal version vectors."""
FLAGS: Final = (WANTED, OPTIONS_LOST, DIFFERING)
"""The `meta` keys that cause a warning to the owner while they are not 0."""


@dataclass(frozen=True, slots=True)
class DotSet:
    """A set of dots, which can be stored in the `meta` table as ranges."""

    runs: Mapping[Writer, Sequence[tuple[int, int]]]
    """The ascending, inclusive (first, last) ranges of each writer that has any."""

    def __contains__(self, row: Dot) -> bool:
        runs = self.runs.get(row.writer, ())
        index = bisect_right(runs, (row.number, NEVER))
        return index > 0 and row.number <= runs[index - 1][1]

    def store(self, table: Table, key: str) -> None:
        table.set_value(key, json.dumps({writer.hex(): runs for writer, runs in self.runs.items() if runs}))

    @classmethod
    def load(cls, table: Table, key: str) -> DotSet | None:
        if not (text := table.value(key)):
            return None
        return cls({bytes.fromhex(writer): [(a, b) for a, b in runs] for writer, runs in json.loads(text).items()})


def missing_runs(taken: Iterable[tuple[int, int]], first: int, last: int) -> list[tuple[int, int]]:
    """Return the ranges of numbers from `first` to `last` that no range in `taken` covers."""
    found = []
    for begin, end in sorted([*taken, (last + 1, last + 1)]):
        if first < begin <= last + 1:
            found.append((first, begin - 1))
        first = max(first, end + 1)
    return found


def has_gaps(table: Table) -> bool:
    return table.value(GAPS) not in (0, None)


def close_gaps(batch: WriteBatch, filled_by: Sequence[tuple[Writer, str, int, int]]) -> None:
    """Make the version vector true again, after all rows of a peer were merged. `filled_by` is that peer's
    `Delta.writers`.

    Where the peer has not seen a gap either, the writer's counter is lowered to before the gap. Another peer then sends
    the rest in an ordinary delta.
    """
    table = batch.table
    gaps = DotSet.load(table, GAPS)
    if gaps is None:
        return
    paths_to_resolve = _restore_machine_names(table, filled_by)
    peer_vector = {writer: counter for writer, _, counter, _ in filled_by}
    possibly_lost = gaps
    if _has_lost_options(table):
        possibly_lost = DotSet.load(table, OPTIONS_DOTS) or gaps
    stored_ended = DotSet.load(table, ENDED) or DotSet({})
    ended_runs = dict(stored_ended.runs)

    for writer, runs in possibly_lost.runs.items():
        old_counter = table.version_vector().get(writer, 0)
        new_counter = _counter_before_unfilled(runs, peer_vector.get(writer, 0))
        if new_counter is None:
            continue
        # A dot above the new counter has ended, unless its row is live or lies in a gap.
        possibly_live = list(gaps.runs.get(writer, ()))
        live_rows = _lower_counter(batch, writer, new_counter)
        for row in live_rows:
            paths_to_resolve.add(row.path)
            possibly_live.append((row.id.number, row.id.number))
        known_ended = missing_runs(possibly_live, new_counter + 1, old_counter)
        ended_runs[writer] = [*known_ended, *ended_runs.get(writer, ())]

    batch.touched.add_roots(resolve(table, paths_to_resolve))
    if ended_runs:
        DotSet(ended_runs).store(table, ENDED)
    for key in (GAPS, OPTIONS_DOTS):
        table.set_value(key, 0)


def _counter_before_unfilled(gaps: Sequence[tuple[int, int]], peer_counter: int) -> int | None:
    """Find the first dot in one writer's gaps that a peer has not seen, and return the number before it.

    Return None if the peer has seen all of these dots.
    """
    for first, last in gaps:
        if last > peer_counter:
            return max(first - 1, peer_counter)
    return None


def _restore_machine_names(table: Table, writers: Sequence[tuple[Writer, str, int, int]]) -> set[str]:
    """Restore lost machine names from a peer's writers. If any were restored, return the paths of the conflict copies,
    which are named after machines.
    """
    query = "UPDATE writers SET machine = ? WHERE writer = ? AND machine = ''"
    if table.db.executemany(query, [(machine, writer) for writer, machine, _, _ in writers]).rowcount > 0:
        return {row.path for row in table.rows("r.shown != r.name")}
    return set()


def _lower_counter(batch: WriteBatch, writer: Writer, counter: int) -> list[Row]:
    """Lower a writer's counter to `counter`, and rewrite its rows above that under this node's dots. Return the live ones.

    If the originals come back from a peer, equal versions of a file count as one.
    """
    table, rows = batch.table, batch.rows
    values = {"writer": table.local_id_of(writer), "seen": counter}
    later = list(table.rows("r.writer = :writer AND r.number > :seen", **values))
    rows.drop([rows.key(row) for row in later])
    rows.changed.difference_update(map(rows.key, later))
    for row in later:
        rows.insert_copies([(key := rows.next_key(), row)])
        if row.ended != NEVER:  # so that peers hear of its expiry
            rows.changed.add(key)
    above = "WHERE writer = :writer AND number > :seen"
    rows.changed_entries.update(entry for (entry,) in table.db.execute(f"SELECT id FROM entries {above}", values))
    table.db.execute(f"DELETE FROM changes {above}", values)
    table.db.execute("UPDATE writers SET seen = :seen, gone = min(gone, :seen) WHERE id = :writer", values)
    writer_id, number = rows.next_key()
    table.db.execute("UPDATE writers SET gone = ? WHERE id = ?", (number, writer_id))  # peers still hear of expiries
    return [row for row in later if row.ended == NEVER]


def end_resurrected(batch: WriteBatch) -> None:
    """End the rows that a peer has sent as live, although they had ended before their counter was set back."""
    table = batch.table
    if (ended := DotSet.load(table, ENDED)) is None:
        return
    where = f"r.writer = :writer AND r.number BETWEEN :first AND :last AND r.ended = {NEVER}"
    found = [
        row
        for writer, runs in ended.runs.items()
        for first, last in runs
        for row in table.rows(where, writer=table.local_id_of(writer), first=first, last=last)
    ]
    batch.endings.end(found)
    batch.touched.add_roots(resolve(table, {row.path for row in found}))
    if settings := {path_in(row.facts) for row in found if row.path.startswith(POLICIES)}:
        batch.settings.policy_changed(settings)
    vector = table.version_vector()
    left = {writer: [run for run in runs if run[1] > vector.get(writer, 0)] for writer, runs in ended.runs.items()}
    if any(left.values()):
        DotSet(left).store(table, ENDED)
    else:
        table.set_value(ENDED, 0)


def _higher_than(counters: Mapping[Writer, int], vector: Mapping[Writer, int]) -> dict[Writer, int]:
    """Return the entries of `counters` that are higher than in `vector`."""
    return {writer: number for writer, number in counters.items() if number > vector.get(writer, 0)}


def require_vector(table: Table, counters: Mapping[Writer, int], *, also_if_reached: bool = False) -> None:
    """Record that the table must reach this version vector again. With `also_if_reached`, which is for gaps, numbers that
    it has already reached are recorded too.
    """
    if new := counters if also_if_reached else _higher_than(counters, table.version_vector()):
        wanted = _wanted(table)
        table.set_value(WANTED, json.dumps({each.hex(): n for each, n in (wanted | _higher_than(new, wanted)).items()}))


def _wanted(table: Table) -> dict[Writer, int]:
    return {bytes.fromhex(writer): number for writer, number in json.loads(table.value(WANTED) or "{}").items()}


def record_lost_options(table: Table, names: Iterable[str], writers: Mapping[Writer, int]) -> None:
    """Record that the copies and priority of these top-level names are unknown, and which `writers` may have set them."""
    if found := sorted({*names, *json.loads(table.value(OPTIONS_LOST) or "[]")}):
        table.set_value(OPTIONS_LOST, json.dumps(found))
        DotSet({writer: [(1, counter)] for writer, counter in writers.items()}).store(table, OPTIONS_DOTS)


def end_wait_if_complete(table: Table) -> None:
    """Clear the wanted vector and the list of lost options, if a merge has brought back what they name."""
    if (wanted := _wanted(table)) and not has_gaps(table) and not _higher_than(wanted, table.version_vector()):
        table.set_value(WANTED, 0)
    if table.value(OPTIONS_LOST) and not _has_lost_options(table):
        table.set_value(OPTIONS_LOST, 0)


def _has_lost_options(table: Table) -> bool:
    query = "SELECT 1 FROM entries WHERE name = ? AND said = 0"
    return any(table.db.execute(query, (name,)).fetchone() for name in json.loads(table.value(OPTIONS_LOST) or "[]"))


def note_differing(batch: WriteBatch, count: int) -> None:
    """Record that a merge found `count` files that differed although the version vectors were equal."""
    if count:
        batch.table.set_value(DIFFERING, batch.table.value(DIFFERING) + count)
        batch.touched.notes.append(
            f"the list of files differed from another machine's in {count:,} of them. What only this one had is in the "
            "trash now (ralnode ls --deleted); of two contents both are kept"
        )


def accept(table: Table) -> None:
    """Clear all warnings about lost rows. The gaps stay, so that rows missing here are not removed on other nodes."""
    for key in ("lost", *FLAGS):
        table.set_value(key, 0)
