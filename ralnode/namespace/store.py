"""`NamespaceStore` runs the transactions on one node's copy of the namespace: local writes, merges of deltas, and
expiry.

Each change is one SQLite transaction, and yields a `NamesChanged` event that tells the engine which contents it
affected. It is durable on return, unless it runs within `defer`. The store is synchronous and is used by one thread at
a time. A node wraps it in service/database.py; the simulator calls it directly.
"""

from __future__ import annotations

import hashlib
import sqlite3
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Set
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TypeVar

from ralnode.api import Entry, LocalError, NodeId, PeerError, Root, Source, limits
from ralnode.api.limits import CLOCK_AHEAD_MS_MAX
from ralnode.disk.database import database_error, remedy_for
from ralnode.engine.cluster.trusted_time import Gap
from ralnode.engine.events import ContentsChanged, NamesChanged
from ralnode.namespace.integrity import loss_wait, repair_state
from ralnode.namespace.integrity.checksums import DamagedError, digest_of
from ralnode.namespace.integrity.durability import WalFlusher
from ralnode.namespace.integrity.high_water_mark import HighWaterMarkFile
from ralnode.namespace.integrity.verification import damage_in
from ralnode.namespace.model import content_refs
from ralnode.namespace.model.access_keys import keys_in
from ralnode.namespace.model.encodings import HIDDEN, KEYS, USERS
from ralnode.namespace.model.folder_quotas import QuotaExcessError
from ralnode.namespace.model.moved_rights import end_revoked
from ralnode.namespace.model.policy import Policies
from ralnode.namespace.model.quota import NamespaceQuota, has_more_rows_than, too_many_rows
from ralnode.namespace.model.rows import AHEAD_MS_MAX, DAY_MS, NEVER, Kind, Writer
from ralnode.namespace.model.table import FILE, LIVE_BESIDE, WAL_BYTES_KEPT, Table
from ralnode.namespace.model.users import users_in
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.sync.bounded_delta import bounded_delta
from ralnode.namespace.sync.delta import read_delta
from ralnode.namespace.sync.delta_encoder import frames_for
from ralnode.namespace.sync.delta_spool import DeltaSpool
from ralnode.namespace.sync.merge import merge, merge_full_state
from ralnode.namespace.sync.merge_overflow import MergeOverflow
from ralnode.namespace.write import date_repair
from ralnode.namespace.write.batch import WriteBatch
from ralnode.namespace.write.compaction import Compactor
from ralnode.namespace.write.row_writer import ChangeSummary
from ralnode.namespace.write.settings import DEFAULT_RULES
from ralnode.vectors.version_vector import EMPTY_VECTOR, VersionVector

T = TypeVar("T")
_NO_CONTENTS = ContentsChanged()


class _StartOverError(Exception):
    """Ends a group commit with a rollback, so that the commit can run again without a refused change."""


def _is_table_fault(error: Exception) -> bool:
    """Tell whether an error comes from SQLite or from damage. No transaction may be committed after such an error."""
    return isinstance(error, sqlite3.Error | DamagedError) or isinstance(error.__cause__, sqlite3.Error)


class NamespaceStore:
    """One node's replica of the namespace CRDT.

    `token` is four bytes that are new at every start. With the node's id it forms the writer, so a disk that was
    restored to an earlier state reuses no dot. `lost_ms` is the current time if a newly created table replaces one that
    was lost, and otherwise 0; see integrity/loss_wait.py.
    """

    def __init__(self, place: Path | str | Table, me: NodeId, machine: str, token: bytes, lost_ms: int = 0) -> None:
        self.rules = DEFAULT_RULES
        self.inline_contents_max: int | None = None
        """The most contents that one event describes. A larger change lists only their roots, in
        `NamesChanged.streamed`.
        """
        self.capacity_bytes: Callable[[], int] = lambda: 0
        """A function that returns the disk space that the node may use, or 0 for no limit. Writes call it in their
        thread, as they do `kept_bytes`.
        """
        self.kept_bytes: Callable[[], int] = lambda: 0
        """A function that returns the used space that the node cannot free. It limits only this node's own writes."""
        self.size_bytes = 0
        """The size of `names.db` at the last commit."""
        self.is_full = False
        """Whether the table had reached `NAME_ROWS_MAX` at the last commit."""
        self.vector_before_deferring = EMPTY_VECTOR
        """While `has_unflushed`, the version vector that a power cut would leave."""
        self.postponed = ChangeSummary()
        """What deferred writes have touched, but left out of their events; see `describe_postponed`."""
        self.machine = machine
        self.node = me
        self._high_water_file: HighWaterMarkFile | None = None
        self._compactor = Compactor()
        self._renewed: Gap | None = None
        """The range of wrong dates for which `renew_trash` has already run."""
        self._begin(place if isinstance(place, Table) else Table(place), token, lost_ms)

    def _begin(self, table: Table, token: bytes, lost_ms: int) -> None:
        self.table = table
        self._flusher = WalFlusher(table.db, table.folder / f"{FILE}-wal")
        self._contents = content_refs.ContentRefs(table)
        self.txn = ReadTransaction(self.table)
        self._conflict_copies: dict[int, set[str]] = {}
        """The names of the conflict copies that were reported to the engine, by the id of their top-level name."""
        self._writer: Writer = self.node + token
        self._number_at_start: int = self.table.version_vector().get(self._writer, 0)
        self._sent_number = self._number_at_start
        """This writer's number at the start, and the highest that it has sent. No peer can have seen a higher one."""
        with self._transaction():
            if not self.table.value("is_used"):
                self.table.set_value("is_used", 1)
                loss_wait.begin(self.table, lost_ms)
            self.table.db.execute("DELETE FROM writers WHERE seen = 0")  # writers of earlier runs that changed nothing
            self.table.clear_caches()

    @classmethod
    def in_folder(
        cls, folder: Path, me: NodeId, machine: str, token: bytes, lost_ms: int = 0, *, table: Table | None = None
    ) -> NamespaceStore:
        """Open the table in a data folder, or use `table`, and compare it with its high-water mark. Raises LocalError
        and DamagedError.
        """
        table = table or Table(folder / FILE)
        try:
            names = cls(table, me, machine, token, lost_ms)
            names._check_high_water_mark(HighWaterMarkFile(folder))
        except BaseException:
            table.close()
            raise
        return names

    def reopen(self, folder: Path, table: Table, token: bytes) -> None:
        """Resume after `close`, with the table that was reopened or salvaged in this folder."""
        self._begin(table, token, 0)
        self._check_high_water_mark(HighWaterMarkFile(folder))

    def _check_high_water_mark(self, high_water_file: HighWaterMarkFile) -> None:
        with self._transaction():
            repair_state.require_vector(self.table, high_water_file.read().vector)
        self._high_water_file = high_water_file
        high_water_file.write(self.table)

    def close(self) -> None:
        self._flusher.close()
        self.table.close()
        if self._high_water_file is not None:
            self._high_water_file.finish()

    # --- deferred commits -------------------------------------------------------------------------------------------

    @property
    def has_unflushed(self) -> bool:
        """Tell whether a power cut could still undo a commit. service/flush_gate.py says what must wait meanwhile."""
        return self._flusher.has_unflushed

    def defer(self, change: Callable[[], T]) -> T:
        """Run a change without waiting for the disk. `flush` or any later ordinary transaction makes it durable."""
        if not self._flusher.can_defer(WAL_BYTES_KEPT):
            return change()
        if not self.has_unflushed:
            self.vector_before_deferring = self.table.version_vector()
        with self._flusher.deferring():
            return change()

    def flush(self) -> None:
        """Make all commits durable. Raises LocalError; the commits then stay visible, and a later call may succeed."""
        if not self.has_unflushed:
            return
        try:
            self._flusher.flush()
        except sqlite3.Error as error:
            raise LocalError(
                f"the latest changes of names are not on the disk yet: {error}. {remedy_for(error)}"
            ) from error
        self._note_flushed()

    def _note_flushed(self) -> None:
        if self._high_water_file is not None:
            self._high_water_file.write(self.table)
        self.table.trim_wal()

    # --- changes ----------------------------------------------------------------------------------------------------

    def write(
        self, works: Sequence[Callable[[WriteBatch], T]], now_ms: int
    ) -> tuple[list[T | Exception], NamesChanged]:
        """Run one or more of these changes in one commit, beginning with the first. Return the result or the exception of
        each change that has run, and one event for them all. The caller must pass the remaining changes again.

        A change that raises fails alone. If it has already written, the whole transaction is rolled back, and the changes
        before it run again and are committed. The changes after it wait for the next call, so that each further refusal
        does not repeat the same work. A disk error or damage rolls back all changes and raises LocalError.

        A savepoint for each change would lose data. Before 3.50.2, SQLite can write invalid frames into the WAL when it
        commits after a partial rollback, and the next start then drops that commit and all later ones.
        """
        refusals: dict[int, Exception] = {}
        while len(refusals) < len(works):
            with suppress(_StartOverError):
                return self._commit_unrefused(works, refusals, now_ms)
            begun_count = max(refusals) + 1
            if len(refusals) < begun_count:  # some changes had succeeded
                works = works[:begun_count]
        errors: list[T | Exception] = [self._after_rollback(refusals[position]) for position in range(len(works))]
        return errors, self._changed(ChangeSummary())

    def _commit_unrefused(
        self, works: Sequence[Callable[[WriteBatch], T]], refusals: dict[int, Exception], now_ms: int
    ) -> tuple[list[T | Exception], NamesChanged]:
        """Commit the changes whose positions are not in `refusals`. Add the error of each change that raises to `refusals`.

        Roll back and raise `_StartOverError` if a refused change has written, or if no change has succeeded before it.
        """
        results: list[T | Exception] = []
        touched = ChangeSummary()
        has_success = False
        with self._transaction():
            for position, work in enumerate(works):
                if position not in refusals:
                    batch = self._new_batch(now_ms)
                    change_count = self.table.db.total_changes
                    undo_count = len(self.table.undo_log)
                    try:
                        results.append(self._apply(work, batch))
                    except Exception as error:
                        if _is_table_fault(error):
                            raise
                        refusals[position] = error
                        if self.table.db.total_changes != change_count or not has_success:
                            raise _StartOverError from None
                        self.table.undo_log.undo(kept_count=undo_count)
                        self.table.clear_caches()
                    else:
                        touched.add(batch.touched)
                        has_success = True
                        continue
                refusals[position] = self._after_rollback(refusals[position])
                results.append(refusals[position])
            # Keys and users, which the engine must learn at once, have entries of their own and no contents.
            is_plain = touched.roots and len(touched.entries) == 1 and not (touched.erased or touched.notes)
            if is_plain and self.has_unflushed and self._flusher.is_deferring:
                self.postponed.add(touched)
                return results, self._names_changed(())
            return results, self._changed(touched)

    def _after_rollback(self, error: Exception) -> Exception:
        """Return the error of a change that was rolled back, with figures that do not count that change."""
        cause = error.__cause__
        return cause.after_rollback(self.table) if isinstance(cause, QuotaExcessError) else error

    def change(self, work: Callable[[WriteBatch], T], now_ms: int) -> tuple[T, NamesChanged]:
        """Run one change, and return its result and its event. If `work` raises, nothing is changed."""
        with self._transaction():
            batch = self._new_batch(now_ms)
            result = self._apply(work, batch)
            return result, self._changed(batch.touched)

    def _apply(self, work: Callable[[WriteBatch], T], batch: WriteBatch) -> T:
        quota = NamespaceQuota(self.table, self.capacity_bytes(), kept_bytes=self.kept_bytes())
        result = work(batch)
        batch.rows.finish()
        if batch.checks.has_added:
            if has_more_rows_than(self.table, limits.NAME_ROWS_MAX):
                raise too_many_rows()
            quota.check_capacity()
        return result

    def merge(
        self, data: bytes | DeltaSpool, now_ms: int, request_vector: Mapping[Writer, int] | None = None
    ) -> NamesChanged:
        """Merge a peer's delta. Raises PeerError and NamesTooLargeError, in which case nothing is changed.

        `request_vector` is the version vector that was sent in the request. If it was empty, the delta holds all of the peer's
        rows, and also fills this table's gaps.
        """
        ages = self.table.ages(now_ms)
        if ages.has_doubtful_rows:  # peers have expired misdated trash, and only this node can renew it
            raise PeerError("this machine's clock may be behind, so its list of files waits until the clocks agree")
        asked = VersionVector.of(request_vector or EMPTY_VECTOR)
        delta = read_delta(data, now_ms, self.table.value("clock"), asked)
        overflow = MergeOverflow(self.table.folder)
        try:
            with self._transaction():
                if asked.ahead_of(self.table.version_vector()):
                    raise PeerError(
                        "the names were asked for before this table was repaired; they will be asked for again"
                    )
                self._renumber_if_rolled_back(delta.vector)
                has_new_dots = asked and delta.vector.ahead_of(asked)
                if has_new_dots and not delta.vector.ahead_of(self.table.version_vector()):
                    delta = replace(delta, rows=lambda _text="": iter(()))  # another peer has sent them meanwhile
                batch = self._new_batch(now_ms)
                self._renew_trash(batch, ages.misdated)  # first, since the delta may advance the trash date
                quota = NamespaceQuota(self.table, self.capacity_bytes(), len(data))
                if self.inline_contents_max is not None:
                    batch.rows.drain = overflow.drain
                gaps = None
                if request_vector is None or request_vector:
                    merge(batch, delta, quota)
                else:
                    gaps = repair_state.DotSet.load(self.table, repair_state.GAPS)
                    repair_state.note_differing(batch, merge_full_state(batch, delta, gaps, quota))
                    repair_state.close_gaps(batch, delta.writers)
                repair_state.end_resurrected(batch)
                if gaps is not None:
                    end_revoked(batch)
                batch.rows.finish()
                self._end_loss_wait_if_found()
                repair_state.end_wait_if_complete(self.table)
                changed = overflow.added_to(self._changed(batch.touched), batch.touched)
        except BaseException:
            overflow.close()
            raise
        self._renewed = ages.misdated
        return changed

    def note_checked(self) -> NamesChanged:
        """Record that `check_all` has passed, so that the node may send deltas and free blocks."""
        self.table.is_checked = True
        return self._changed(ChangeSummary())

    def compact(self, *, empties_wal: bool = False) -> None:
        """Shrink the file if enough of it is unused, and no commit waits for its flush. Raises sqlite3.Error."""
        if self.table.is_checked and not self.has_unflushed:
            self._compactor.run(self.table.db, self.table.folder)
            self.table.trim_wal(at_any_size=empties_wal)
            self.size_bytes = self.table.size_bytes()

    def accept_loss(self, now_ms: int) -> NamesChanged:
        """Stop waiting for lost rows. Their absence still does not count as a removal if a peer sends them later."""
        return self.change(lambda batch: repair_state.accept(batch.table), now_ms)[1]

    def count_down_loss_wait(self, running_ms: int, now_ms: int) -> NamesChanged:
        """Take this much running time off the wait for a lost table."""
        return self.change(lambda batch: loss_wait.count_down(batch.table, running_ms), now_ms)[1]

    def _new_batch(self, now_ms: int) -> WriteBatch:
        self.table.local_id_of(self._writer, self.machine)
        loss_wait.follow_clock(self.table, now_ms)
        return WriteBatch(self.table, self._writer, now_ms, self.rules)

    def _end_loss_wait_if_found(self) -> None:
        """End the wait for a lost table once a peer has sent a row from before the loss, since that peer has the old
        rows.
        """
        lost_ms = self.table.value(loss_wait.LOST)
        if lost_ms and self.table.db.execute("SELECT 1 FROM rows WHERE born < ? LIMIT 1", (lost_ms,)).fetchone():
            self.table.set_value(loss_wait.LOST, 0)

    def expire_trash(self, until: int, now_ms: int) -> NamesChanged:
        """Advance the trash date to `until`, which must certainly have passed, and delete the rows that expire
        by then.
        """
        return self.change(lambda batch: batch.rows.expire(until), now_ms)[1]

    def age_trash(self, now_ms: int) -> NamesChanged:
        """Delete the rows that have had their time in the trash by this node's running time."""
        return self.change(lambda batch: batch.rows.expire_aged(self.table.ages(now_ms)), now_ms)[1]

    def redate(self, now_ms: int, shared_until_ms: int, nodes: Set[NodeId]) -> NamesChanged:
        """Re-date to the present the future rows of these nodes, except those up to `shared_until_ms`, which a peer may have.

        The time must have been confirmed.
        """

        def work(batch: WriteBatch) -> None:
            limit_ms = max(now_ms + CLOCK_AHEAD_MS_MAX, shared_until_ms)
            if self.table.value("clock") > limit_ms:
                date_repair.redate(batch, now_ms, limit_ms, nodes)
            is_alone = self.table.version_vector().node_totals.keys() <= nodes
            if is_alone and batch.rows.expired > now_ms + AHEAD_MS_MAX + DAY_MS:
                self.table.set_value("expired", now_ms)  # no other machine would take this table

        return self.change(work, now_ms)[1]

    def renew_trash(self, now_ms: int) -> NamesChanged:
        """Restart the time in the trash of the files that this node removed while its clock may have been behind."""
        misdated = self.table.ages(now_ms).misdated
        changed = self.change(lambda batch: self._renew_trash(batch, misdated), now_ms)[1]
        self._renewed = misdated
        return changed

    def _renew_trash(self, batch: WriteBatch, misdated: Gap | None) -> None:
        if misdated is not None and misdated != self._renewed:
            date_repair.renew_trash(batch, self.node, misdated)
            self.table.set_value("clock", batch.clock)

    # --- exchange ---------------------------------------------------------------------------------------------------

    def version_vector(self) -> VersionVector:
        return self.table.version_vector()

    def version_vector_for_request(self) -> VersionVector:
        """Return the version vector to send to a peer, which covers only flushed commits. While the table has gaps it is
        empty, which requests all of the peer's rows.
        """
        if repair_state.has_gaps(self.table):
            return EMPTY_VECTOR
        return self.vector_before_deferring if self.has_unflushed else self.table.version_vector()

    def agrees_with(self, data: bytes | DeltaSpool, request_vector: VersionVector = EMPTY_VECTOR) -> bool | None:
        """Tell whether the sender of an already merged delta has the same rows. Return None if one side has seen more
        changes, and True if the sender sent no digest.
        """
        delta = read_delta(data, NEVER, base=request_vector)
        if delta.digest is None:
            return True
        return delta.digest == digest_of(self.table.db) if delta.has_same_vector(self.table) else None

    def vector_digest(self) -> bytes:
        """Return a hash of the version vector and the trash date. It is equal on nodes that have seen the same
        changes.
        """
        return self.table.version_vector().short_digest(self.table.value("expired"))

    def delta_for(self, vector: Mapping[Writer, int], *, is_short: bool = False) -> bytes:
        """Return the encoded delta for a peer with the version vector `vector`. sync/delta.py explains the short form."""
        self.check_peer_vector(vector)
        frames: list[bytes] = []
        self.write_delta(vector, self.table, frames.append, is_short=is_short)
        return b"".join(frames)

    def small_delta(self, vector: Mapping[Writer, int]) -> bytes | None:
        """Return the delta for a peer if it is small and quick to make, or else None. It is empty if the peer lacks
        nothing. Raises what `write_delta` does.
        """
        if self._reveals_rollback(vector):
            with self._transaction():
                self._renumber_if_rolled_back(vector)
        if not self.table.version_vector().ahead_of(VersionVector.of(vector)):
            return b""
        return bounded_delta(self.table, partial(self.write_delta, vector, self.table, is_short=True))

    def needs_vector_check(self, vector: Mapping[Writer, int]) -> bool:
        """Tell whether `check_peer_vector` could change anything. Any thread may ask between two changes."""
        return not vector or self._reveals_rollback(vector)

    def check_peer_vector(self, vector: Mapping[Writer, int]) -> NamesChanged | None:
        """Examine a requesting peer's version vector. Call this before `write_delta`.

        The vector may reveal that this node's disk was rolled back. If it is empty and this table has gaps, the peer
        cannot fill them, so they are closed and the resulting event is returned.
        """
        with self._transaction():
            self._renumber_if_rolled_back(vector)
            if vector or not repair_state.has_gaps(self.table):
                return None
            batch = self._new_batch(0)
            repair_state.close_gaps(batch, ())
            end_revoked(batch)
            batch.rows.finish()
            return self._changed(batch.touched)

    def write_delta(
        self, vector: Mapping[Writer, int], table: Table, write: Callable[[bytes], None], *, is_short: bool = False
    ) -> None:
        """Pass the delta for the version vector `vector` to `write`, frame by frame. `table` may be a second connection,
        so that writes can go on meanwhile.
        """
        if not self.table.is_checked:
            raise PeerError("its list of files is being checked")
        table.db.execute("BEGIN")
        try:
            with table.lookups.during_transaction():
                if repair_state.has_gaps(table):
                    raise PeerError("its list of files is being repaired from the other machines")
                self._sent_number = max(self._sent_number, table.version_vector().get(self._writer, 0))
                for frame in frames_for(table, vector, is_short=is_short):
                    write(frame)
        finally:
            table.db.execute("ROLLBACK")

    # --- events for the engine ----------------------------------------------------------------------------------------

    def everything(self) -> NamesChanged:
        """Return one event that describes the whole namespace, including all contents."""
        roots = (root for (root,) in self.table.db.execute("SELECT DISTINCT root FROM rows WHERE root != x''"))
        return replace(self.outline(), sources=tuple(self._contents.sources_of(roots)))

    def outline(self) -> NamesChanged:
        """Return one event that describes the whole namespace except its contents."""
        query = "SELECT id FROM entries e WHERE EXISTS (SELECT 1 FROM rows WHERE entry = e.id)"
        return self._names_changed([number for (number,) in self.table.db.execute(query)])

    def sources_after(
        self, position: content_refs.Position, row_count: int
    ) -> tuple[list[Source], content_refs.Position | None]:
        """Return the contents of the rows after a cursor, and the next cursor or None at the end."""
        return self._contents.sources_after(position, row_count)

    def describe_contents(self, roots: Set[Root], *, are_erased: bool = False) -> ContentsChanged:
        """Return an event with the current state of these contents. With `are_erased`, those that no row has count as
        erased.
        """
        found = self._contents.sources_of(roots)
        gone = tuple(sorted(roots - {source.root for source in found}))
        return ContentsChanged(tuple(found), gone, frozenset(gone if are_erased else ()))

    def describe_erasure(self, roots: Set[Root]) -> NamesChanged:
        """Return an event in which these contents are erased, except those that a row has again."""
        return self._names_changed((), self.describe_contents(roots), roots)

    def describe_postponed(self) -> NamesChanged:
        """Return one event for a run of deferred writes, which is much cheaper than describing each of them."""
        touched, self.postponed = self.postponed, ChangeSummary()
        return self._changed(touched)

    def _changed(self, touched: ChangeSummary) -> NamesChanged:
        if self.inline_contents_max is not None and len(touched.roots) > self.inline_contents_max:
            changed = self._names_changed(touched.entries)
            others = [root for root in touched.roots if root not in touched.erased]
            changed = replace(changed, streamed=others, streamed_erased=touched.erased)
        else:
            contents = self.describe_contents(set(touched.roots))
            changed = self._names_changed(touched.entries, contents, touched.erased)
        return replace(changed, notes=tuple(touched.notes)) if touched.notes else changed

    def _names_changed(
        self, entries: Iterable[int], contents: ContentsChanged = _NO_CONTENTS, erased: Set[Root] = frozenset()
    ) -> NamesChanged:
        names = [each for entry in sorted(entries) for each in self._entries(entry)]
        vector = self.table.version_vector()
        latest_ms, expired_ms, lost_ms, remaining_ms, *flags = self.table.values(
            "clock", "expired", loss_wait.LOST, loss_wait.REMAINING, *repair_state.FLAGS
        )
        wanted, options_lost, differing_count = flags
        return NamesChanged(
            sources=contents.sources,
            gone=contents.gone,
            erased=frozenset(contents.gone).intersection(erased),
            entries={name: entry for name, entry in names if name and not name.startswith(HIDDEN)},
            keys=keys_in(self.table) if any(name == KEYS for name, _ in names) else None,
            users=users_in(self.table) if any(name == USERS for name, _ in names) else None,
            version_vector=vector,
            vector_digest=vector.short_digest(expired_ms),
            latest_ms=latest_ms,
            expired_ms=expired_ms,
            is_lost=loss_wait.is_waiting(lost_ms, remaining_ms, latest_ms),
            is_incomplete=bool(wanted or options_lost) or not self.table.is_checked,
            differing_count=differing_count,
        )

    def _entries(self, number: int) -> list[tuple[str, Entry | None]]:
        """Return the summaries of a top-level name and of its conflict copies, by name. A name that is no longer shown
        has None.
        """
        found = self.table.db.execute(
            "SELECT name, file_count, size_bytes, copies, priority, (SELECT max(born) FROM rows WHERE entry = :entry), "
            "(SELECT max(ended) FROM rows WHERE entry = :entry AND ended < :never) FROM entries WHERE id = :entry",
            {"entry": number, "never": NEVER},
        ).fetchone()
        if found is None:
            return []
        name, file_count, size_bytes, copies, priority, born, ended = found
        policies = Policies(self.table)
        policy = policies.at(name, copies, priority)
        copies, priority, other_copies = policy.copies, policy.priority, set[int]()
        for path, settings in policies.in_entry(name).items():
            if settings.get("copies", copies) not in (copies, *other_copies) and self.table.exists(path):
                other_copies.add(settings["copies"])
        conflicts: dict[str, Entry] = {}
        query = f"SELECT shown, size, born, root, kind FROM {self.table.rows_by_state} WHERE {LIVE_BESIDE} AND shown != name"
        for shown, size, at, root, kind in self.table.db.execute(query, {"parent": "", "name": name}):
            conflicts[shown] = Entry(
                shown, size, 1, copies, at, is_folder=kind == Kind.DAG, root=root, priority=priority
            )
        gone = self._conflict_copies.pop(number, set()) - conflicts.keys()
        if conflicts:
            self._conflict_copies[number] = set(conflicts)
        others: list[tuple[str, Entry | None]] = [*conflicts.items(), *((each, None) for each in sorted(gone))]
        top = self.table.shown_at(name)
        if top is None and not self.table.has_below(name):
            return [(name, None), *others]
        is_folder = top is None or top.content.kind in (Kind.FOLDER, Kind.DAG)
        root = top.content.root if top is not None else b""
        size_bytes -= sum(each.size_bytes for each in conflicts.values())
        changed_ms = max(born, ended or 0)
        file_count -= len(conflicts)
        entry = Entry(
            name, size_bytes, file_count, copies, changed_ms, is_folder, root, priority, tuple(sorted(other_copies))
        )
        return [(name, entry), *others]

    # --- transactions -----------------------------------------------------------------------------------------------

    @contextmanager
    def _transaction(self) -> Iterator[None]:
        """Run the body as one atomic transaction. Raises LocalError if the disk fails."""
        db, numbers = self.table.db, (self._writer, self._number_at_start, self._sent_number)
        try:
            with self._flusher.transaction(), self.table.lookups.during_transaction():
                yield
                is_full = has_more_rows_than(self.table, limits.NAME_ROWS_MAX - 1)
                size_bytes = self.table.size_bytes()
                self.table.version_vector()  # brings the cache up to the state that is committed
        except BaseException as error:
            self.table.undo_log.undo()
            if db.in_transaction:
                db.execute("ROLLBACK")
            self.table.clear_caches()
            # Restore only after a renumbering: `write_delta` may have raised `_sent_number` in another thread.
            if self._writer != numbers[0]:
                self._writer, self._number_at_start, self._sent_number = numbers
            if isinstance(error, sqlite3.Error):
                raise damage_in(error) or database_error("the table of names cannot be written", error) from error
            raise
        self.table.undo_log.clear()
        self.table.vectors.note_commit()
        self.table.change_log.commit()
        self.is_full, self.size_bytes = is_full, size_bytes
        if not self.has_unflushed:
            self._note_flushed()

    def _reveals_rollback(self, vector: Mapping[Writer, int]) -> bool:
        return vector.get(self._writer, 0) > max(self._number_at_start, self._sent_number)

    def _renumber_if_rolled_back(self, vector: Mapping[Writer, int]) -> None:
        """Switch to a new writer if a peer has seen numbers of the current one that this node never sent.

        That happens when the node was restored to an earlier state. The changes since its start get dots of the new
        writer, or peers would ignore them as already seen.
        """
        if not self._reveals_rollback(vector):
            return
        peer_counter = vector[self._writer]
        old, db = self.table.local_id_of(self._writer), self.table.db
        token = hashlib.blake2b(self._writer + peer_counter.to_bytes(8, "big"), digest_size=4).digest()
        since, last = self._number_at_start, self.table.version_vector().get(self._writer, 0)
        self._writer = self._writer[:32] + token
        new = self.table.local_id_of(self._writer, self.machine)
        values = {"old": old, "new": new, "since": since}
        db.execute(
            "UPDATE changes SET row_writer = :new, row_number = row_number - :since WHERE row_writer = :old AND row_number > :since",
            values,
        )
        db.execute(
            "UPDATE changes SET writer = :new, number = number - :since WHERE writer = :old AND number > :since", values
        )
        db.execute(
            "UPDATE entries SET writer = :new, number = number - :since WHERE writer = :old AND number > :since", values
        )
        db.execute(
            "UPDATE rows SET writer = :new, number = number - :since WHERE writer = :old AND number > :since", values
        )
        db.execute("UPDATE writers SET seen = ? WHERE id = ?", (since, old))
        db.execute("UPDATE writers SET seen = ? WHERE id = ?", (last - since, new))
        self._number_at_start = self._sent_number = 0
