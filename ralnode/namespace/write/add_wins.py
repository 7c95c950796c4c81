"""Implements add-wins: an explicit add survives an earlier removal that its node had not yet heard of.

An add does not rewrite the rows of unchanged files. It lists their dots in a *note*, a hidden row that has ended at
birth. If a node has a listed row live, and a merge shows that the row ended before the note was written, the node
writes the file again. A node that has seen a note dates its own changes later, so a later removal wins.

Adds, watched folders and restores write the notes, and sync/merge.py runs `AddWinsResolver`. model/encodings.py lists
the three kinds of note.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Sequence
from hashlib import blake2b
from typing import Final

from ralnode.api import Facts
from ralnode.namespace.model.amendments import origins_of
from ralnode.namespace.model.encodings import ADDED, HIDDEN, LATE, REMOVED
from ralnode.namespace.model.rows import (
    DAY_MS,
    NEVER,
    STALE_MS,
    Content,
    Dot,
    Kind,
    Row,
    Runs,
    Writer,
    decode_facts,
    encode_facts,
    split,
)
from ralnode.namespace.model.table import Table
from ralnode.namespace.write.batch import WriteBatch
from ralnode.vectors.version_vector import VersionVector

_KEPT_MS: Final = 366 * DAY_MS
_NUMBERS_MAX: Final = 90
"""The most integers in one note. Their 45 runs fit into a row's facts however large the numbers are."""


class _Note:
    """The rows of one writer that a note lists. A malformed note lists none."""

    def __init__(self, row: Row) -> None:
        self.row = row
        meta = decode_facts(row.facts).meta
        try:
            self.writer = bytes.fromhex(meta["writer"])
            self.runs = Runs.unpack([int(number) % NEVER for number in meta["runs"].split()])
        except KeyError, ValueError:
            self.writer, self.runs = b"", []

    def lists(self, row: Dot) -> bool:
        index = bisect_right(self.runs, (row.number, 2 * NEVER)) if row.writer == self.writer else 0
        return index > 0 and row.number <= self.runs[index - 1][1]

    def live_rows(self, table: Table) -> Iterable[Dot]:
        query = (
            "SELECT number FROM rows WHERE writer = (SELECT id FROM writers WHERE writer = ?) "
            "AND number BETWEEN ? AND ? AND ended = ?"
        )
        for run in self.runs:
            yield from (Dot(self.writer, number) for (number,) in table.db.execute(query, (self.writer, *run, NEVER)))


def note_added(batch: WriteBatch, path: str, unchanged: set[Dot]) -> None:
    """Record that an add to a path found these rows unchanged. Earlier notes that the new one covers are shortened to a
    day.
    """
    name = blake2b(path.encode(), digest_size=16).hexdigest()
    where = "r.parent = :parent AND r.name = :name AND r.until > r.ended + :day"
    earlier = list(batch.table.rows(where, parent=ADDED, name=name, day=DAY_MS))
    batch.rows.shorten([row for row in earlier if unchanged.issuperset(_Note(row).live_rows(batch.table))], DAY_MS)
    _write_notes(batch, f"{ADDED}/{name}", unchanged, batch.clock)


class AddWinsResolver:
    """Collects the removals in one merge, and then writes again the files that a later add has listed."""

    def __init__(self, batch: WriteBatch, sender_vector: VersionVector, coming: Iterable[Row]) -> None:
        """Create the resolver before the merge changes anything. `coming` are rows of the delta, and must include all
        its notes.
        """
        query = "SELECT coalesce(max(born), 0) FROM rows WHERE entry = (SELECT id FROM entries WHERE name = ?)"
        (here_ms,) = batch.table.db.execute(query, (ADDED,)).fetchone()
        self._added_ms = max(here_ms, max((row.born for row in coming if row.path.startswith(ADDED)), default=0))
        """The time of the latest note. Rows that ended after it need not be remembered."""
        self._batch = batch
        self._sender_vector = sender_vector
        self._is_sender_late = batch.table.version_vector().has_dropped_beyond(sender_vector)
        self._late_notes: list[Row] = []
        self._ended: list[tuple[Row, int]] = []
        self._ended_twice: list[tuple[Dot, int, int]] = []

    def take(self, mine: Row | None, theirs: Row) -> None:
        """Record a row of the delta, with this node's copy of it or None."""
        if mine is None:
            if self._is_sender_late and split(theirs.path)[0] == ADDED:
                self._late_notes.append(theirs)
        elif theirs.ended not in (NEVER, mine.ended) and min(mine.ended, theirs.ended) <= self._added_ms:
            if mine.ended == NEVER:
                self._ended.append((mine, theirs.ended))
            else:
                self._ended_twice.append((mine.id, min(mine.ended, theirs.ended), max(mine.ended, theirs.ended)))

    def take_expired(self, mine: Row) -> None:
        """Record a row that has left the sender's trash."""
        if mine.ended == NEVER:
            self._ended.append((mine, 0))

    def finish(self) -> set[Dot]:
        """Write the rows and notes that the merge calls for. Return the dots of the rows that were written again."""
        revived = self._revive() if self._ended else set()
        if self._ended_twice:
            self._note_later_removals()
        for note in self._late_notes:
            _insert(self._batch, f"{LATE}/note", note.facts, note.born, STALE_MS)
        return revived

    def _revive(self) -> set[Dot]:
        since_ms, revived = min(ended for _, ended in self._ended), set[Dot]()
        added, removed, late = (self._notes(kind, since_ms) for kind in (ADDED, REMOVED, LATE))
        after_expiry = late + [note for note in added if self._follows_expired_removals(note.row)]
        for row, ended in self._ended:
            dots = {row.id, *origins_of(row)}  # a change of attributes does not undo an add
            added_ms = max(_latest(added if ended else after_expiry, dot) for dot in dots)
            is_wanted = added_ms and added_ms >= max(ended, _latest(removed, row.id))
            if is_wanted and not row.path.startswith(HIDDEN) and not self._has_successor(row, added_ms):
                self._batch.rows.insert_live(row.path, row.content, row.facts)
                revived.add(row.id)
        return revived

    def _follows_expired_removals(self, note: Row) -> bool:
        return not self._sender_vector.has_seen(note.id) or note.born >= self._batch.rows.expired - DAY_MS

    def _has_successor(self, row: Row, added_ms: int) -> bool:
        """Tell whether another version has had the path since the add. Copies made for the trash do not count.

        Other content that took the name after a removal is another file, and both are kept.
        """
        table = self._batch.table
        rows, mine = [each for each in table.ever_at(row.path) if not each.is_conflict_copy], table.by_id(row.id)
        was_removed = mine is not None and not mine.was_rewritten and all(each.born != mine.ended for each in rows)
        return any(
            each.ended == NEVER or (each.ended > added_ms and each.born != row.born)
            for each in rows
            if not (was_removed and row.content.root) or each.content.root in (b"", row.content.root)
        )

    def _note_later_removals(self) -> None:
        added = self._notes(ADDED, min(first for _, first, _ in self._ended_twice))
        by_time: dict[int, list[Dot]] = {}
        for row, first, last in self._ended_twice:
            if first <= _latest(added, row) < last:
                by_time.setdefault(last, []).append(row)
        for last, rows in by_time.items():
            _write_notes(self._batch, f"{REMOVED}/note", rows, last)

    def _notes(self, kind: str, since_ms: int) -> list[_Note]:
        where = "r.entry = (SELECT id FROM entries WHERE name = :kind) AND r.born >= :since"
        return list(map(_Note, self._batch.table.rows(where, kind=kind, since=since_ms)))


def _latest(notes: Sequence[_Note], row: Dot) -> int:
    """Return the time of the latest note that lists a row, or 0."""
    return max((note.row.born for note in notes if note.lists(row)), default=0)


def _write_notes(batch: WriteBatch, path: str, rows: Iterable[Dot], time_ms: int) -> None:
    by_writer: dict[Writer, list[int]] = {}
    for writer, number in sorted(set(rows)):
        by_writer.setdefault(writer, []).append(number)
    for writer, numbers in by_writer.items():
        runs = Runs.pack(numbers)
        for start in range(0, len(runs), _NUMBERS_MAX):
            meta = {"writer": writer.hex(), "runs": " ".join(map(str, runs[start : start + _NUMBERS_MAX]))}
            _insert(batch, path, encode_facts(Facts(meta=meta)), time_ms, _KEPT_MS)


def _insert(batch: WriteBatch, path: str, facts: bytes, time_ms: int, kept_ms: int) -> None:
    until = max(batch.clock, batch.rows.expired) + kept_ms
    batch.rows.insert_ended(path, Content(Kind.FOLDER), facts, time_ms, time_ms, until)
