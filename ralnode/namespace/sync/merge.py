"""Encodes, validates and merges deltas. This is the replication step of the namespace CRDT; `NamespaceStore` calls it.

`frames_for` reads, from one snapshot, every row that was created or changed beyond a peer's version vector. `merge`
applies such a delta in one transaction, so a node that has a change also has everything that its writer had seen. A row
with an unseen dot is inserted, a row that both sides have is joined, and a row that one side has seen but dropped stays
dropped. The result is the same in any order and for any number of repeats.

A delta is a sequence of CBOR frames, each preceded by its length: a head (see `Delta`), then frames of rows. Rows
refer to writers by their index in the head.
"""

from __future__ import annotations

import re
from collections import UserDict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import islice, pairwise
from typing import Any, Final, TypeVar

import cbor2

from ralnode.api import PeerError
from ralnode.api.limits import AUTHORS_MAX, CLOCK_AHEAD_MS_MAX, KIB, LEAVES_PER_SOURCE_MAX, MIB
from ralnode.dag.cid import is_hash
from ralnode.dag.dagcbor import decode_plain
from ralnode.engine.encoding import dagcbor, fields
from ralnode.namespace.integrity.checksums import ENTRIES, META, WRITERS, DamagedError, digest_of
from ralnode.namespace.integrity.repair_state import DotSet, missing_runs
from ralnode.namespace.integrity.verification import check_small_table, count_rows, remaining_numbers
from ralnode.namespace.model.conflicts import note_paths, resolve_noted
from ralnode.namespace.model.encodings import ADDED, BLANK, HIDDEN, KEYS, LINKS, POLICIES, RENAMES, USERS
from ralnode.namespace.model.moved_rights import end_revoked
from ralnode.namespace.model.policy import path_in
from ralnode.namespace.model.quota import NamespaceQuota
from ralnode.namespace.model.rows import (
    AHEAD_MS_MAX,
    AMENDMENT,
    DAY_MS,
    KINDS,
    LARGE_FACTS_BYTES_MAX,
    NEVER,
    STALE_MS,
    WRITER_BYTES,
    Content,
    Dot,
    Kind,
    Row,
    Runs,
    Writer,
    check_options,
    check_path,
    decode_facts,
    join,
    joined,
)
from ralnode.namespace.model.table import COLUMNS, Table, within
from ralnode.namespace.sync.delta_spool import DeltaSpool
from ralnode.namespace.sync.late_writes import move_late_writes
from ralnode.namespace.sync.outdated_amendments import OutdatedAmendments
from ralnode.namespace.write.add_wins import AddWinsResolver
from ralnode.namespace.write.batch import WriteBatch

T = TypeVar("T")
VERSION: Final = 1
_FRAME_ROWS: Final = 500
"""The number of rows that are encoded or decoded together, in one frame."""
_ELEMENTS_MAX: Final = 4_000_000
"""The most CBOR elements in one frame. The head may be large, since it can list every writer's remaining rows."""
_USUAL_FRAME_BYTES: Final = 256 * KIB
_FRAME_BYTES_MAX: Final = 256 * MIB
"""The largest frame, which is read into memory whole. It equals the limit of release 636bb0d for an entire delta."""
_WITH_CHANGES: Final = f"SELECT {COLUMNS}, (SELECT group_concat(writer || ' ' || number, ' ') FROM changes WHERE row_writer = r.writer AND row_number = r.number) "
_BORN: Final = f"{_WITH_CHANGES} FROM rows r WHERE r.writer = ? AND r.number > ?"
_SINCE: Final = "FROM changes c CROSS JOIN rows r ON r.writer = c.row_writer AND r.number = c.row_number WHERE c.writer = ? AND c.number > ?"
_CHANGED: Final = f"{_WITH_CHANGES} {_SINCE}"
_TIMES: Final = f"SELECT coalesce(max(r.born), 0), coalesce(max(iif(r.ended = {NEVER}, 0, r.ended)), 0)"
_LATEST_BORN: Final = f"{_TIMES} FROM rows r WHERE r.writer = ? AND r.number > ?"
_LATEST_CHANGED: Final = f"{_TIMES} {_SINCE}"
_OPTIONS: Final = (
    f"SELECT name, copies, priority, origin, said, writer, number, require({ENTRIES.checksum('e')} IS {ENTRIES.stored('e')}) "
    "FROM entries e WHERE writer = ? AND number > ?"
)
_JOIN: Final = (
    "UPDATE rows SET born = j.born, ended = j.ended, until = j.until, beside = j.beside, "
    f"shown = iif(j.ended = {NEVER}, shown, NULL){{more}} FROM joined j "
    "WHERE rows.writer = +j.writer AND rows.number = +j.number AND j.is_erased = ?"
)
_PLAIN_FACTS: Final = re.compile(rb"\x81\x1b\0\0[^\0].{5}", re.DOTALL)
"""Matches facts that hold only a modification time, as those of most files do. They need no decoding to be
validated.
"""
_ROOT_BYTES_MAX: Final = 128
_CHANGES_MAX: Final = 10_000


def delta_for(table: Table, vector: Mapping[Writer, int]) -> bytes:
    """Return the frames of `frames_for` as one byte string."""
    return b"".join(frames_for(table, vector))


def frames_for(table: Table, vector: Mapping[Writer, int]) -> Iterator[bytes]:
    """Yield the frames of the delta for a peer with the version vector `vector`.

    Every record is verified against its checksum first. Raises DamagedError and sqlite3.Error.
    """
    db = table.db
    for part in (META, WRITERS):
        check_small_table(db, part)
    writers = db.execute("SELECT id, writer, machine, seen, gone FROM writers ORDER BY id").fetchall()
    indexes = {number: index for index, (number, *_) in enumerate(writers)}
    since = {number: vector.get(writer, 0) for number, writer, *_ in writers}
    newer = [(number, since[number]) for number, _, _, last, _ in writers if last > since[number]]
    latest, entries = 0, list[list[Any]]()
    for each in newer:
        times = [time for query in (_LATEST_BORN, _LATEST_CHANGED) for time in db.execute(query, each).fetchone()]
        latest = max(latest, *(time for time in times if type(time) is int))  # a damaged row is refused below
        entries += [[*entry[:5], indexes[entry[5]], entry[6]] for entry in db.execute(_OPTIONS, each)]
    # If rows have expired here whose end the peer has not seen, only the list of remaining rows can tell it so.
    remaining = None
    if vector and any(gone > since[number] for number, _, _, _, gone in writers):
        remaining = remaining_numbers(db, indexes)
    head = [VERSION, table.value("expired"), latest, [list(writer[1:]) for writer in writers], entries, remaining]
    yield _framed([*head, digest_of(db)])
    last = {number: each for number, _, _, each, _ in writers}
    for frame in batched(_rows_since(table, newer, since, partial(_encode_row, table, indexes, last)), _FRAME_ROWS):
        yield _framed(frame)


def _rows_since(
    table: Table,
    newer: Sequence[tuple[int, int]],
    since: Mapping[int, int],
    encode_row: Callable[[Sequence[Any]], list[Any]],
) -> Iterator[list[Any]]:
    """Yield the encoded rows that were created or changed after the numbers in `since`, which are by local
    writer id.
    """
    for each in newer:
        count, last = 0, each[1]
        for row in table.db.execute(_BORN, each):
            yield encode_row(row)
            count, last = count + (row[0] == each[0] and row[1] > last), row[1]
        if count != count_rows(table.db, *each):
            raise DamagedError("rows are missing")
        for row in table.db.execute(_CHANGED, each) if any(since.values()) else ():
            if row[0] not in since or type(row[1]) is not int or row[1] <= since[row[0]]:  # `encode_row` refuses damage
                yield encode_row(row)  # newer rows are sent by the loop above


def _encode_row(table: Table, indexes: Mapping[int, int], last: Mapping[int, int], row: Sequence[Any]) -> list[Any]:
    """Verify a stored row, and return it as it is sent, with the dots of the changes that altered it."""
    table.check_row(row)
    tokens, named = row[18].split() if row[18] else [], list[int]()
    for changer, number in zip(tokens[::2], tokens[1::2], strict=False):
        # `changes` has no checksums, so an impossible record is skipped as damage.
        if changer.isdecimal() and number.isdecimal() and int(number) <= last.get(int(changer), -1):
            named += indexes[int(changer)], int(number)
    return [indexes[row[0]], row[1], joined(row[2], row[3]), *row[4:17], named]


def batched(values: Iterable[T], count: int) -> Iterator[list[T]]:
    """Yield lists of up to `count` values, like `itertools.batched` of Python 3.12."""
    left = iter(values)
    while found := list(islice(left, count)):
        yield found


def _framed(value: Any) -> bytes:
    data = dagcbor.encode(value)
    return len(data).to_bytes(4, "big") + data


@dataclass(frozen=True, slots=True)
class Delta:
    """A decoded delta. The head is validated at once, and the rows as they are read."""

    expired: int
    """The sender's trash date."""
    latest: int
    """A time after which no row of the delta was born or ended."""
    writers: Sequence[tuple[Writer, str, int, int]]
    """The sender's version vector, as (writer, machine, seen, gone); see model/schema.py."""
    entries: Sequence[tuple[str, int, int, str, int, int, int]]
    """The changed options of top-level names, as (name, copies, priority, origin, time, writer's index, number)."""
    remaining: Sequence[Sequence[tuple[int, int]]] | None
    """The (first, last) ranges of the rows that the sender still has, for each writer. None if the receiver needs no
    such list.
    """
    rows: Callable[..., Iterator[tuple[Row, list[tuple[int, int]]]]]
    """Iterates over the rows, each with its changes as (writer's index, number). Given a string, it may skip rows that
    do not contain it. Raises PeerError.
    """
    digest: int | None = None
    """The digest of all the sender's rows. Release 636bb0d sends none."""

    def has_same_vector(self, table: Table) -> bool:
        """Tell whether both sides have seen the same changes, so that their rows must be equal."""
        vector = {writer: counter for writer, _, counter, _ in self.writers if counter}
        return vector == table.version_vector() and self.expired == table.value("expired")


def _rows_in(
    data: bytes | DeltaSpool, writers: Sequence[tuple[Writer, str, int, int]], latest: int, text: str = ""
) -> Iterator[tuple[Row, list[tuple[int, int]]]]:
    try:
        for frame in islice(_frames(data), 1, None):
            if text.encode() in frame:
                found = [read_row(each, writers) for each in fields.array(_decoded(frame), "the rows", 1, _FRAME_ROWS)]
                if any(latest < row.born != NEVER or latest < row.ended != NEVER for row, _ in found):
                    raise ValueError("a row is later than it may be")
                yield from found
    except ValueError as error:
        raise _malformed(error) from error


class _NoTags(UserDict[int, Any]):
    """A `semantic_decoders` mapping for cbor2 that refuses every CBOR tag before it is decoded."""

    def __missing__(self, tag: int) -> Any:
        raise ValueError("tags are not used here")


def _decoded(frame: bytes) -> Any:
    """Decode a frame of the usual size with cbor2, five times as fast; `read_row` checks each type. Raises ValueError."""
    if len(frame) <= _USUAL_FRAME_BYTES:
        with suppress(cbor2.CBORError):
            found = cbor2.loads(frame, semantic_decoders=_NoTags(), max_depth=8)
            if cbor2.dumps(found) == frame:
                return found
    return decode_plain(frame, 8, _ELEMENTS_MAX)


def read_delta(data: bytes | DeltaSpool, now_ms: int, known_ms: int = 0) -> Delta:
    """Decode and validate the head of a delta. Raises PeerError if it is malformed, or dated so late that a clock must
    be wrong.

    `known_ms` is the latest date in this node's table. If it lies in the future, it is the limit instead of `now_ms`,
    because every later change must be dated after it.
    """
    try:
        values = fields.array(decode_plain(next(_frames(data)), 8, _ELEMENTS_MAX), "the delta", 6)
        version, expired, latest, writers, entries, remaining = values[:6]
        if version != VERSION:
            raise ValueError("made by another version of ralnode")
        known = [_writer(each) for each in fields.array(writers, "the writers", 0, 4 * AUTHORS_MAX)]
        runs = None if remaining is None else fields.array(remaining, "what is held", len(known), len(known))
        delta = Delta(
            fields.integer(expired, "the clock of the trash", now_ms + AHEAD_MS_MAX + DAY_MS),
            fields.integer(latest, "a time"),
            known,
            [read_entry(each, len(known)) for each in fields.array(entries, "the entries")],
            None if runs is None else [_runs(each) for each in runs],
            partial(_rows_in, data, known, latest),
            values[6] if len(values) > 6 and type(values[6]) is int else None,  # 636bb0d accepts anything here
        )
    except ValueError as error:
        raise _malformed(error) from error
    if delta.latest > (known_ms if known_ms > now_ms + CLOCK_AHEAD_MS_MAX else now_ms) + CLOCK_AHEAD_MS_MAX:
        raise PeerError("the names that another node has sent are dated ahead: one of the two clocks is wrong")
    return delta


def _frames(data: bytes | DeltaSpool) -> Iterator[bytes]:
    """Yield the frames of a delta, of which there must be at least one. Raises ValueError."""
    at = 0
    while not at or at < len(data):
        size = int.from_bytes(data[at : at + 4], "big")
        if not size or at + 4 + size > len(data):
            raise ValueError("the delta is truncated")
        if size > _FRAME_BYTES_MAX:
            raise ValueError("a frame of the delta is too long")
        yield data[at + 4 : at + 4 + size]
        at += 4 + size


def _malformed(error: Exception) -> PeerError:
    return PeerError(f"the names that another node has sent are malformed: {error}")


def _writer(value: Any) -> tuple[Writer, str, int, int]:
    writer, machine, counter, gone = fields.array(value, "a writer", 4)[:4]
    return (
        fields.binary(writer, "a writer", WRITER_BYTES, WRITER_BYTES),
        fields.text(machine, "the name of a machine", 1024),
        fields.integer(counter, "a number"),
        fields.integer(gone, "a number"),
    )


def read_entry(value: Any, writer_count: int) -> tuple[str, int, int, str, int, int, int]:
    """Validate and return a top-level name's options as they are sent. Raises ValueError."""
    name, copies, priority, origin, set_ms, writer, number = fields.array(value, "an entry", 7)[:7]
    return (
        check_path(fields.text(name, "a name", 255)),
        *check_options(copies, priority, origin),
        fields.integer(set_ms, "a time"),
        fields.integer(writer, "a writer", writer_count - 1),
        fields.integer(number, "a number"),
    )


def read_row(value: Any, writers: Sequence[tuple[Writer, str, int, int]]) -> tuple[Row, list[tuple[int, int]]]:
    """Validate and decode a row as it is sent, and return it with its changes. Raises ValueError."""
    items = fields.array(value, "a row", 17)
    writer, number, path, kind, root, size, dag, leaves, leaf_bytes, interiors, interior_bytes = items[:11]
    facts, born, ended, until, beside, changes = items[11:17]
    last = len(writers) - 1
    if kind not in (1, 2, 3, 4) or type(path) is not str:
        raise ValueError("a row of an unknown kind")
    if fields.binary(root, "the root", _ROOT_BYTES_MAX) and not is_hash(root):
        raise ValueError("the root is the CID of no block")
    if not _PLAIN_FACTS.fullmatch(fields.binary(facts, "the facts", LARGE_FACTS_BYTES_MAX)):
        decode_facts(facts)
    for each in (writer, number, size, dag, leaves, leaf_bytes, interiors, interior_bytes, born, ended, until, beside):
        if type(each) is not int or not 0 <= each <= fields.INT_MAX:
            raise ValueError("a size, time or number of a row is not a number, or out of range")
    if writer > last or not number or beside > 1 or ended > NEVER or until > NEVER:
        raise ValueError("the writer, number, flag or end of a row is out of range")
    if leaves > LEAVES_PER_SOURCE_MAX or interiors > LEAVES_PER_SOURCE_MAX:
        raise ValueError(f"a file has more than {LEAVES_PER_SOURCE_MAX} blocks")
    content = Content(KINDS[kind], root, size, dag, leaves, leaf_bytes, interiors, interior_bytes)
    row = Row(Dot(writers[writer][0], number), check_path(path), content, facts, born, ended, until, bool(beside))
    if changes == []:
        return row, changes
    pairs = fields.array(changes, "the changes", 0, 2 * _CHANGES_MAX)
    return row, [
        (fields.integer(changer, "a writer", last), fields.integer(change, "a number"))
        for changer, change in zip(pairs[::2], pairs[1::2], strict=True)
    ]


def _runs(value: Any) -> list[tuple[int, int]]:
    numbers = [fields.integer(each, "a number") for each in fields.array(value, "the numbers")]
    runs = Runs.unpack(numbers)
    if any(earlier[1] >= later[0] for earlier, later in pairwise(runs)):
        raise ValueError("the numbers of its rows are out of order, so its table is damaged")
    return runs


# --- merging ----------------------------------------------------------------------------------------------------------


def merge(batch: WriteBatch, delta: Delta, quota: NamespaceQuota | None = None) -> None:
    """Merge a delta: keep the rows of both sides, except those that either has dropped. Raises NamesTooLargeError if
    new files exceed `quota`.
    """
    _Merge(batch, delta).run(quota)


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
    joined: list[tuple[int, ...]] = field(default_factory=list)
    """Records for the temporary table `joined`."""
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
        self._writer_ids = [self._table.local_id_of(writer, machine) for writer, machine, _, _ in delta.writers]
        self._lost: list[Row] = []
        """The files that were live here, and that the sender removed long ago. They get a new stay in the trash."""
        self._add_wins = AddWinsResolver(
            batch, {writer: counter for writer, _, counter, _ in delta.writers}, (row for row, _ in delta.rows(ADDED))
        )
        self._pending = _PendingWrites()
        self._amendments = OutdatedAmendments(batch, self._vector, (row for row, _ in delta.rows(AMENDMENT)))
        self._policy_paths: set[str] = set()
        self._has_changed_rights = False
        self._rename_notes: list[Row] = []

    def run(self, quota: NamespaceQuota | None) -> None:
        for frame in batched(self._delta.rows(), _FRAME_ROWS):
            self._merge_frame(frame)
            if quota and any(row.ended == NEVER and _is_file(row) and not self._is_known(row.id) for row, _ in frame):
                quota.check_capacity()
        if (remaining := self._remaining()) is not None:
            self._drop_missing(remaining)
        self._flush()
        self._merge_options()
        for path in self._policy_paths:
            self._touch_known(*within(path))
        batch = self._batch
        revived = self._add_wins.finish()
        batch.keep_in_trash([row for row in self._lost if row.id not in revived], self._latest)
        writers = zip(self._writer_ids, self._delta.writers, strict=True)
        self._table.db.executemany(
            "UPDATE writers SET seen = max(seen, ?), gone = max(gone, ?) WHERE id = ? AND (seen < ? OR gone < ?)",
            [(counter, gone, writer_id, counter, gone) for writer_id, (_, _, counter, gone) in writers],
        )
        batch.rows.expire(batch.rows.expired)
        self._amendments.settle()
        self._table.set_value("clock", self._latest)
        batch.touched.add_roots(resolve_noted(self._table))
        if self._has_changed_rights:
            end_revoked(batch)
        if self._policy_paths:
            batch.policy_changed(())
        for note in sorted(self._rename_notes, key=lambda row: row.born):
            move_late_writes(batch, note, self._is_known)

    def _remaining(self) -> Sequence[Sequence[tuple[int, int]]] | None:
        return self._delta.remaining

    def _is_known(self, row: Dot) -> bool:
        return row.number <= self._vector.get(row.writer, 0)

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
        elif row.path.startswith(RENAMES) and not self._is_known(row.id):
            self._rename_notes.append(row)

    def _merge_frame(self, frame: Sequence[tuple[Row, Sequence[tuple[int, int]]]]) -> None:
        known: dict[Writer, list[int]] = {}
        for row, _ in frame:
            if self._is_known(row.id):
                known.setdefault(row.id.writer, []).append(row.id.number)
        mine = {row.id: row for each in known.items() for row in self._table.by_numbers(*each)}
        taken = set[Dot]()
        for row, changes in frame:
            if row.id in taken:  # a row is sent once for each of its changes
                self._flush()
                self._merge_row(self._table.by_id(row.id) if self._is_known(row.id) else None, row, changes)
            else:
                self._merge_row(mine.get(row.id), row, changes)
            taken.add(row.id)
        self._flush()

    def _merge_row(self, mine: Row | None, theirs: Row, changes: Sequence[tuple[int, int]]) -> None:
        if mine is None and self._is_known(theirs.id):
            return  # this node has dropped the row
        self._add_wins.take(mine, theirs)
        key = self._batch.rows.key(theirs)
        self._note(mine or theirs)
        if mine is None:
            self._pending.new.append((key, theirs))
        elif (row := join(mine, theirs)) != mine:
            self._alter(key, mine, row)
        for changer, number in changes:
            self._pending.changes.append((self._writer_ids[changer], number, *key))

    def _alter(self, key: tuple[int, int], mine: Row, row: Row) -> None:
        batch = self._batch
        is_long_gone = row.ended < self._now_ms - STALE_MS or row.until <= batch.rows.expired
        if mine.ended == NEVER and is_long_gone and mine.content.root == row.content.root and _is_file(mine):
            self._lost.append(mine)
        is_erased = bool(mine.content.root) and not row.content.root
        if is_erased and not row.was_evicted and not mine.path.startswith(HIDDEN):
            batch.touched.erased.add(mine.content.root)
        batch.rows.touch(row.path, mine.content.root)
        self._pending.joined.append((*key, row.born, row.ended, row.until, int(row.is_conflict_copy), int(is_erased)))

    def _flush(self) -> None:
        """Write what `_merge_row` has decided. Updates go in one statement, since SQLite journals each statement
        separately.
        """
        pending, db = self._pending, self._table.db
        self._pending = _PendingWrites()
        self._batch.rows.insert_copies(pending.new)
        if pending.joined:
            db.executemany("INSERT INTO joined VALUES(?, ?, ?, ?, ?, ?, ?)", pending.joined)
            for is_erased in {each[-1] for each in pending.joined}:
                db.execute(_JOIN.format(more=f", {BLANK}" if is_erased else ""), (is_erased,))
            db.execute("DELETE FROM joined")
        db.executemany("INSERT OR IGNORE INTO changes VALUES(?, ?, ?, ?)", pending.changes)
        note_paths(self._table, pending.paths)
        self._batch.rows.drain(self._batch.touched)

    def _drop_missing(self, remaining: Sequence[Sequence[tuple[int, int]]]) -> None:
        """Drop the rows whose dots the sender has seen, but which it no longer has."""
        rows = self._batch.rows
        where = f"r.writer = :writer AND r.number BETWEEN :first AND :last ORDER BY r.number LIMIT {_FRAME_ROWS}"
        for writer_id, (_, _, counter, _), runs in zip(self._writer_ids, self._delta.writers, remaining, strict=True):
            for start, last in missing_runs((run for run in runs if run[0] <= counter), 1, min(counter, NEVER)):
                first = start
                while gone := list(self._table.rows(where, writer=writer_id, first=first, last=last)):
                    first = max(first, gone[-1].id.number) + 1
                    for row in gone:
                        self._note(row)
                        rows.touch(row.path, row.content.root)
                        self._add_wins.take_expired(row)
                        if row.ended == NEVER and _is_file(row):
                            self._lost.append(row)
                    rows.drop([(writer_id, row.id.number) for row in gone])
                    self._flush()

    def _merge_options(self) -> None:
        """Take the later default options of each top-level name. Of two concurrent changes, the larger copy
        count wins.
        """
        table, batch = self._table, self._batch
        their_counters = dict(zip(self._writer_ids, (each[2] for each in self._delta.writers), strict=True))
        for name, copies, priority, origin, set_ms, index, number in self._delta.entries:
            options = [copies, priority, origin]
            entry, writer = table.entry(name), self._delta.writers[index][0]
            query = "SELECT copies, priority, origin, said, writer, number FROM entries WHERE id = ?"
            *mine, my_set_ms, my_writer, my_number = table.db.execute(query, (entry,)).fetchone()
            is_later = (set_ms, writer) > (my_set_ms, table.writer_of(my_writer) if my_writer else b"")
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
            is_concurrent = my_number > their_counters.get(my_writer, 0) and number > self._vector.get(writer, 0)
            if is_concurrent and most > winner[0]:  # as a change of its own, which earlier releases follow too
                batch.set_options(name, most, winner[1], winner[2])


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

    def _merge_row(self, mine: Row | None, theirs: Row, changes: Sequence[tuple[int, int]]) -> None:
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

    def _remaining(self) -> Sequence[Sequence[tuple[int, int]]]:
        return [self._runs.get(each[0], ()) for each in self._delta.writers]

    def _drop_missing(self, remaining: Sequence[Sequence[tuple[int, int]]]) -> None:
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
