"""Lets what this node changed in a folder follow a move of which it had not heard.

Each node moves only its own *late changes*, in the merge that brings the record. That is an ordinary change, which the
other nodes follow.

A node *hears* a record if it knew one of the witnesses, and has not seen that folder leave its name. Otherwise its
folder of that name is another one, such as a laptop's own "New folder". It also hears the later records of the same
merge that carry a heard folder further.
"""

from __future__ import annotations

from collections.abc import Iterable

from ralnode.namespace.model.encodings import ENDED_PLAINLY
from ralnode.namespace.model.rows import NEVER, Row, folders_above
from ralnode.namespace.model.table import within
from ralnode.namespace.renames.bookmarks import move_bookmarks
from ralnode.namespace.renames.late_deletions import LateDeletions
from ralnode.namespace.renames.late_settings import carry_late_settings
from ralnode.namespace.renames.late_writes import move_late_writes, replaced_versions
from ralnode.namespace.renames.records import Move, Moves, dots_marked, is_within_any, move_in
from ralnode.namespace.write.batch import WriteBatch
from ralnode.vectors.version_vector import VersionVector


class LateChanges:
    """The new records of one merge. Create it before the merge changes a row, and call `finish` at its end."""

    def __init__(self, batch: WriteBatch, vector: VersionVector, rows: Iterable[Row]) -> None:
        """`vector` is this node's version vector before the merge, and `rows` include the delta's records."""
        self._batch = batch
        self._table = batch.table
        self._was_known = vector.has_seen
        self._clock_before_ms: int = batch.table.value("clock")
        by_id = {row.id: move_in(row) for row in rows if not self._was_known(row.id)}
        self._moves = Moves(filter(None, by_id.values()))
        self._heard = self._choose_heard()
        self._replaced = replaced_versions(self._table, self._heard)
        self.deletions = LateDeletions(batch, self._moves, self._was_known)

    def finish(self) -> None:
        if not self._moves.all:
            self.deletions.follow(moved_roots=frozenset())
            return
        batch = self._batch
        if self._heard:
            # A running writer tells by the table's clock whether a move has arrived since it began.
            arrival_ms = max(batch.clock, self._clock_before_ms + 1)
            self._table.set_value("clock", arrival_ms)
            for move in self._heard:
                self._table.heard_moves.add(self._table, move, arrival_ms)
            move_bookmarks(self._table, self._heard)
        batch.rows.clock = max(batch.clock, self._table.value("clock")) + 1
        moved_roots = move_late_writes(batch, self._heard, self._replaced, self._was_known)
        carry_late_settings(batch, self._heard, self._was_known)
        self.deletions.follow(moved_roots)

    def has_moved(self, row: Row) -> bool:
        """Tell whether the new records have carried a row's content to a path that still has a file."""
        path = self._moves.carry(row.path, 0)
        if path == row.path or not self._table.exists(path):
            return False
        return any(each.has_content(row.content, row.facts) for each in self._table.ever_at(path))

    def _choose_heard(self) -> list[Move]:
        heard: list[Move] = []
        destinations: set[str] = set()
        above_destinations: set[str] = set()
        for move in self._moves.all:
            carries_heard = move.old in above_destinations or is_within_any(move.old, destinations)
            if move.witnesses and (carries_heard or self._knows_folder(move)):
                heard.append(move)
                destinations.add(move.new)
                above_destinations.update(folders_above(move.new))
        return heard

    def _knows_folder(self, move: Move) -> bool:
        dots = [dot for mark in move.witnesses for dot in dots_marked(self._table, mark)]
        rows = [self._table.by_id(dot) for dot in dots if self._was_known(dot)]
        if not rows:
            return False
        if any(row is not None and row.ended == NEVER for row in rows):
            return True
        latest_ms = max(row.born if row else 0 for row in rows)
        return not self._has_left(move.old, latest_ms)

    def _has_left(self, folder: str, since_ms: int) -> bool:
        """Tell whether a folder has been without any row here after a time, because it was deleted or moved.

        A pause that follows a rewritten row does not count, since the rows that filled it may have been thinned out.
        """
        if not self._table.exists(folder):
            return True
        where, values = within(folder)
        query = (
            f"SELECT r.born, r.ended, {ENDED_PLAINLY} FROM rows r WHERE {where} AND +r.ended > :since ORDER BY +r.born"
        )
        filled_until_ms, was_removed = 0, False
        for born_ms, ended_ms, has_ended_plainly in self._table.db.execute(
            query, {**values, "since": since_ms}
        ).fetchall():
            if was_removed and born_ms > filled_until_ms:
                return True
            if ended_ms > filled_until_ms:
                filled_until_ms = ended_ms
                was_removed = has_ended_plainly
        return False
