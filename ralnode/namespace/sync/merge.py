"""Merges a peer's delta. This is the replication step of the namespace CRDT; `NamespaceStore` calls it.

`merge` applies a delta in one transaction, so a node that has a change also has everything that its writer had seen. A row
with an unseen dot is inserted, a row that both sides have is joined, and a row that one side has seen but dropped stays
dropped. The result is the same in any order and for any number of repeats.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from itertools import batched
from typing import Any, Final, TypeAlias

from ralnode.api import Root
from ralnode.namespace.integrity.repair_state import DotSet, missing_runs
from ralnode.namespace.integrity.verification import writers_with_rows
from ralnode.namespace.model.conflicts import note_paths, resolve_noted
from ralnode.namespace.model.encodings import (
    ADDED,
    BLANK,
    HIDDEN,
    HIDDEN_ROW,
    KEYS,
    LINKS,
    POLICIES,
    RENAMES,
    SNAPSHOT,
    USERS,
)
from ralnode.namespace.model.mount_marks import UNFINISHED
from ralnode.namespace.model.moved_rights import end_revoked
from ralnode.namespace.model.policy import path_in
from ralnode.namespace.model.quota import NamespaceQuota
from ralnode.namespace.model.rows import (
    AMENDMENT,
    NEVER,
    STALE_MS,
    Content,
    Dot,
    Kind,
    Row,
    Writer,
    join,
)
from ralnode.namespace.model.table import within
from ralnode.namespace.renames.late_changes import LateChanges
from ralnode.namespace.sync.delta import FRAME_ROWS, ChangedRow, Delta
from ralnode.namespace.sync.outdated_amendments import OutdatedAmendments
from ralnode.namespace.sync.unfinished_versions import UnfinishedVersions
from ralnode.namespace.write.add_wins import AddWinsResolver
from ralnode.namespace.write.batch import WriteBatch

_RemainingRows: TypeAlias = Mapping[Writer, Sequence[tuple[int, int]]]
_JOIN: Final = (
    "UPDATE rows SET born = j.born, ended = j.ended, until = j.until, beside = j.beside, "
    f"shown = iif(j.ended = {NEVER}, shown, NULL){{more}} FROM joined j "
    "WHERE rows.writer = +j.writer AND rows.number = +j.number AND j.is_erased = ?"
)
_JOINS_MAX: Final = 20_000
"""The most joins that wait for their update. They take about 6 MB of memory."""


def merge(batch: WriteBatch, delta: Delta, quota: NamespaceQuota | None = None) -> None:
    """Merge a delta: keep the rows of both sides, except those that either has dropped. Raises NamesTooLargeError if
    new files exceed `quota`.
    """
    _Merge(batch, delta).run(quota)


def merge_salvaged(batch: WriteBatch, delta: Delta) -> None:
    """Fill an empty table with the intact rows of a damaged one. No right ends because one of its rows is missing."""
    _Merge(batch, delta).run(None, ends_rights=False)


def merge_full_state(batch: WriteBatch, delta: Delta, gaps: DotSet | None, quota: NamespaceQuota | None = None) -> int:
    """Merge a delta that holds every row of its sender. Its rows fill `gaps`, and settle differences that no change
    explains.

    Return the number of files that differed in that way.
    """
    merging = _FullStateMerge(batch, delta, gaps)
    merging.run(quota)
    return merging.differing_count


@dataclass(slots=True)
class _PendingWrites:
    """The pending writes for one frame of rows."""

    new: list[tuple[tuple[int, int], Row]] = field(default_factory=list)
    changes: list[tuple[int, ...]] = field(default_factory=list)
    paths: list[str] = field(default_factory=list)


class _Merge:
    """The state of one merge. `mine` is this node's copy of a row, and `theirs` is the sender's."""

    def __init__(self, batch: WriteBatch, delta: Delta) -> None:
        self._batch = batch
        self._table = batch.table
        self._delta = delta
        self._latest = max(self._table.value("clock"), delta.latest)
        """The time of the latest change on either side. It never comes from this machine's clock, which may be
        wrong.
        """
        batch.rows.clock = self._latest
        batch.rows.expired = max(batch.rows.expired, delta.expired)
        self._now_ms = max(self._latest, batch.rows.expired)
        """The current date according to the pool's changes."""
        self._vector = self._table.version_vector()
        self._writer_ids = [self._table.local_id_of(each.writer, each.machine) for each in delta.writers]
        self._lost: list[Row] = []
        """The files that were live here, and that the sender removed long ago. They get a new stay in the trash."""
        self._add_wins = AddWinsResolver(batch, delta.vector, (row for row, _ in delta.rows(ADDED)))
        self._pending = _PendingWrites()
        self._joins: dict[Dot, tuple[int, ...]] = {}
        """The records for the temporary table `joined`, of the rows that `_write_joins` has yet to update."""
        self._amendments = OutdatedAmendments(batch, self._vector, (row for row, _ in delta.rows(AMENDMENT)))
        unfinished = (row for row, _ in delta.rows(UNFINISHED))
        self._unfinished = UnfinishedVersions(batch, self._vector, delta.vector, unfinished)
        self._policy_paths: set[str] = set()
        self._has_changed_rights = False
        self._late_changes = LateChanges(batch, self._vector, (row for row, _ in delta.rows(RENAMES)))

    def run(self, quota: NamespaceQuota | None, *, ends_rights: bool = True) -> None:
        for frame in batched(self._delta.rows(), FRAME_ROWS, strict=False):
            self._merge_frame(frame)
            if quota and any(row.ended == NEVER and _is_file(row) and not self._is_known(row.id) for row, _ in frame):
                quota.check_capacity()
        self._write_joins()
        if (remaining := self._remaining()) is not None:
            self._drop_missing(remaining)
        self._flush()
        self._merge_options()
        for path in self._policy_paths:
            self._touch_known(*within(path))
        batch = self._batch
        revived = self._add_wins.finish()
        self._unfinished.settle()
        batch.endings.keep_in_trash(
            self._without_moved(row for row in self._lost if row.id not in revived), self._latest
        )
        writers = zip(self._writer_ids, self._delta.writers, strict=True)
        self._table.db.executemany(
            "UPDATE writers SET seen = max(seen, ?), gone = max(gone, ?) WHERE id = ? AND (seen < ? OR gone < ?)",
            [(counter, gone, writer_id, counter, gone) for writer_id, (_, _, counter, gone) in writers],
        )
        batch.rows.expire(batch.rows.expired)
        self._amendments.settle()
        self._table.set_value("clock", self._latest)
        batch.touched.add_roots(resolve_noted(self._table))
        if self._has_changed_rights and ends_rights:
            end_revoked(batch)
        if self._policy_paths:
            batch.settings.policy_changed(())
        self._late_changes.finish()

    def _without_moved(self, lost: Iterable[Row]) -> list[Row]:
        """Leave out the files that live on under another name, or a renamed folder would fill the trash."""

        @cache
        def latest_birth_ms(root: Root) -> int:
            live = f"+r.ended = {NEVER} AND NOT {HIDDEN_ROW} ORDER BY +r.born DESC"
            row = self._table.first_with_root(root, live)
            return row.born if row else 0

        return [
            row
            for row in lost
            if latest_birth_ms(row.content.root) <= row.born and not self._late_changes.has_moved(row)
        ]

    def _remaining(self) -> _RemainingRows | None:
        return self._delta.remaining

    def _is_known(self, row: Dot) -> bool:
        return self._vector.has_seen(row)

    def _touch_known(self, where: str, values: Mapping[str, Any]) -> None:
        """Report the contents of the matching rows to the engine, except for rows that this merge has inserted and so
        reported.
        """
        self._batch.rows.touch_where(f"{where} AND r.number <= (SELECT seen FROM writers WHERE id = r.writer)", values)

    def _note(self, row: Row) -> None:
        self._pending.paths.append(row.path)
        if row.path.startswith(POLICIES):
            self._policy_paths.add(path_in(row.facts))
        elif row.path.startswith((KEYS, USERS)):
            self._has_changed_rights = True

    def _merge_frame(self, frame: Sequence[ChangedRow]) -> None:
        if len(self._joins) >= _JOINS_MAX or any(row.id in self._joins for row, _ in frame):
            self._write_joins()
        known: dict[Writer, list[int]] = {}
        for row, _ in frame:
            if self._is_known(row.id):
                known.setdefault(row.id.writer, []).append(row.id.number)
        mine = {row.id: row for each in known.items() for row in self._table.by_numbers(*each)}
        taken = set[Dot]()
        for row, changes in frame:
            if row.id in taken:  # a row is sent once for each of its changes
                self._flush()
                self._write_joins()
                self._merge_row(self._table.by_id(row.id) if self._is_known(row.id) else None, row, changes)
            else:
                self._merge_row(mine.get(row.id), row, changes)
            taken.add(row.id)
        self._flush()

    def _merge_row(self, mine: Row | None, theirs: Row, changes: Sequence[tuple[Writer, int]]) -> None:
        if self._is_known(theirs.id):
            self._unfinished.take(mine, theirs)
            if mine is None:
                return  # this node has dropped the row
        self._add_wins.take(mine, theirs)
        if mine is not None and mine.ended != NEVER:
            self._late_changes.deletions.take(mine, theirs, changes)
        key = self._batch.rows.key(theirs)
        self._note(mine or theirs)
        if mine is None:
            self._pending.new.append((key, theirs))
        elif (row := join(mine, theirs)) != mine:
            self._alter(key, mine, row)
        for changer, number in changes:
            self._pending.changes.append((self._table.local_id_of(changer), number, *key))

    def _alter(self, key: tuple[int, int], mine: Row, row: Row) -> None:
        batch = self._batch
        is_long_gone = row.ended < self._now_ms - STALE_MS or row.until <= batch.rows.expired
        if mine.ended == NEVER and is_long_gone and mine.content.root == row.content.root and _is_file(mine):
            self._lost.append(mine)
        is_erased = bool(mine.content.root) and not row.content.root
        is_users = mine.path.startswith(SNAPSHOT) or not mine.path.startswith(HIDDEN)
        if is_erased and is_users and not row.was_evicted:
            batch.touched.erased.add(mine.content.root)
        batch.rows.touch(row.path, mine.content.root)
        self._joins[mine.id] = (*key, row.born, row.ended, row.until, int(row.is_conflict_copy), int(is_erased))

    def _write_joins(self) -> None:
        """Update the joined rows of many frames together, since SQLite journals the pages of each statement separately.
        Call this before such a row is read again.
        """
        if not self._joins:
            return
        db = self._table.db
        db.executemany("INSERT INTO joined VALUES(?, ?, ?, ?, ?, ?, ?)", self._joins.values())
        for is_erased in {each[-1] for each in self._joins.values()}:
            db.execute(_JOIN.format(more=f", {BLANK}" if is_erased else ""), (is_erased,))
        db.execute("DELETE FROM joined")
        self._joins.clear()

    def _flush(self) -> None:
        """Write what `_merge_row` has decided, apart from the joins."""
        pending = self._pending
        self._pending = _PendingWrites()
        self._batch.rows.insert_copies(pending.new)
        self._table.execute_for_each("INSERT OR IGNORE INTO changes VALUES(?, ?, ?, ?)", pending.changes)
        note_paths(self._table, pending.paths)
        self._batch.rows.drain(self._batch.touched)

    def _drop_missing(self, remaining: _RemainingRows) -> None:
        """Drop the rows whose dots the sender has seen, but which it no longer has."""
        rows = self._batch.rows
        is_any_gone = False
        where = f"r.writer = :writer AND r.number BETWEEN :first AND :last ORDER BY r.number LIMIT {FRAME_ROWS}"
        for writer_id in list(writers_with_rows(self._table.db)):
            writer = self._table.writer_of(writer_id)
            counter, runs = self._delta.vector.get(writer, 0), remaining.get(writer, ())
            for start, last in missing_runs((run for run in runs if run[0] <= counter), 1, min(counter, NEVER)):
                first = start
                while gone := list(self._table.rows(where, writer=writer_id, first=first, last=last)):
                    first = max(first, gone[-1].id.number) + 1
                    for row in gone:
                        self._note(row)
                        rows.touch(row.path, row.content.root)
                        self._add_wins.take_expired(row)
                        self._unfinished.take(row, None)
                        if row.ended == NEVER and _is_file(row):
                            self._lost.append(row)
                    rows.queue_drops([(writer_id, row.id.number) for row in gone])
                    is_any_gone = True
                    self._flush()
        if is_any_gone:
            rows.drop_queued()

    def _merge_options(self) -> None:
        """Take the later default options of each top-level name. Of two concurrent changes, the larger copy
        count wins.
        """
        table, batch = self._table, self._batch
        for name, copies, priority, origin, set_ms, index, number in self._delta.entries:
            options = [copies, priority, origin]
            entry, writer = table.entry(name), self._delta.writers[index].writer
            query = "SELECT copies, priority, origin, said, writer, number FROM entries WHERE id = ?"
            *mine, my_set_ms, my_writer_id, my_number = table.db.execute(query, (entry,)).fetchone()
            my_writer = table.writer_of(my_writer_id) if my_writer_id else b""
            is_later = (set_ms, writer) > (my_set_ms, my_writer)
            if is_later:
                table.db.execute(
                    "UPDATE entries SET copies = ?, priority = ?, origin = ?, said = ?, writer = ?, number = ? WHERE id = ?",
                    (*options, set_ms, self._writer_ids[index], number, entry),
                )
                batch.touched.entries.add(entry)
                if mine[:2] != options[:2]:
                    self._touch_known("r.entry = :entry", {"entry": entry})
            winner: list[Any] = options if is_later else mine
            most = max(mine[0], copies)
            is_concurrent = my_number > self._delta.vector.get(my_writer, 0) and number > self._vector.get(writer, 0)
            if is_concurrent and most > winner[0]:  # as a change of its own, which the other nodes follow
                batch.settings.set_options(name, most, winner[1], winner[2])


class _FullStateMerge(_Merge):
    """A merge of all the sender's rows, which also repairs gaps and divergence."""

    def __init__(self, batch: WriteBatch, delta: Delta, gaps: DotSet | None) -> None:
        self._has_same_vector = delta.has_same_vector(batch.table)
        super().__init__(batch, delta)
        self.differing_count = 0
        self._gaps = gaps
        self._runs: dict[Writer, list[tuple[int, int]]] = {}
        """The numbers of the rows that were sent, as (first, last)."""
        self._refilled: set[Dot] = set()

    def _is_known(self, row: Dot) -> bool:
        return super()._is_known(row) and row not in self._refilled

    def _merge_row(self, mine: Row | None, theirs: Row, changes: Sequence[tuple[Writer, int]]) -> None:
        runs, number = self._runs.setdefault(theirs.id.writer, []), theirs.id.number
        if runs and runs[-1][1] == number - 1:
            runs[-1] = (runs[-1][0], number)
        else:
            runs.append((number, number))
        if super()._is_known(theirs.id):
            if mine is None:
                if self._gaps is not None and theirs.id in self._gaps:
                    self._refilled.add(theirs.id)
            elif not is_same_version(mine, theirs):
                self._split_dot(mine, theirs)
                mine = None
        super()._merge_row(mine, theirs, changes)

    def _split_dot(self, mine: Row, theirs: Row) -> None:
        """Resolve a dot that identifies different versions on the two sides.

        If this table has gaps from a salvage, its row gives way. Otherwise neither is known to be right, so both are
        written again under new dots, unless they are keys, links or users.
        """
        rows = self._batch.rows
        self._note(mine)
        rows.touch(mine.path, mine.content.root)
        rows.drop([rows.key(mine)])
        if self._gaps is not None:
            self._refilled.add(theirs.id)
            return
        self.differing_count += 1
        for row in (mine, theirs):
            if not row.path.startswith((KEYS, LINKS, USERS)):
                self._note(row)
                rows.insert_copies([(rows.next_key(), row)])

    def _remaining(self) -> _RemainingRows:
        return self._runs

    def _drop_missing(self, remaining: _RemainingRows) -> None:
        before = len(self._lost)
        super()._drop_missing(remaining)
        self.differing_count += len(self._lost) - before if self._has_same_vector else 0


def is_same_version(one: Row, other: Row) -> bool:
    """Tell whether two rows agree in the fields that never change. The content of an erased row is not compared."""
    is_erased = any(row.ended != NEVER and row.content == Content(row.content.kind) for row in (one, other))
    return (one.path, one.facts, one.content.kind) == (other.path, other.facts, other.content.kind) and (
        is_erased or one.content == other.content
    )


def _is_file(row: Row) -> bool:
    return bool(row.content.root) or row.content.kind is Kind.LINK
