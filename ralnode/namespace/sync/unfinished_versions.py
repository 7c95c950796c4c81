"""Makes a conflict copy of each unfinished version (model/mount_marks.py) whose file was concurrently changed.

A version and a concurrent change first meet in a merge in which each side has one of them. That merge flags the
version, so no node shows the fragment in place of the change. The flag is an ordinary change, which the other nodes
follow. The test compares version vectors, and never the clocks of two machines.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from typing import Final

from ralnode.namespace.model.amendments import origins_of
from ralnode.namespace.model.mount_marks import UNFINISHED, is_unfinished, mark_of
from ralnode.namespace.model.rows import NEVER, Row
from ralnode.namespace.write.batch import WriteBatch
from ralnode.vectors.version_vector import VersionVector

_MARKED_AFTER: Final = f"r.writer = :writer AND r.number > :seen AND +r.ended = {NEVER} AND instr(r.facts, :mark)"


class UnfinishedVersions:
    """The unfinished versions that only one side of a merge knows. Create this before the merge changes anything."""

    def __init__(self, batch: WriteBatch, mine: VersionVector, theirs: VersionVector, coming: Iterable[Row]) -> None:
        self._batch = batch
        self._table = batch.table
        self._mine = mine
        self._theirs = theirs
        self._versions = [row for row in coming if is_unfinished(row) and not mine.has_seen(row.id)]
        for writer in mine.ahead_of(theirs):
            values = {"writer": self._table.local_id_of(writer), "seen": theirs.get(writer, 0)}
            self._versions += self._table.rows(_MARKED_AFTER, mark=UNFINISHED.encode(), **values)
        self._paths = {row.path for row in self._versions}
        self._named_before = {path for path in self._paths if any(map(_has_name, self._table.live_at(path)))}
        self._ends_ms: defaultdict[tuple[str, bool], list[int]] = defaultdict(list)
        """The ends of the rows that one side has dropped, by their path and by whether that side is this node."""
        self._ended_twice: set[str] = set()
        """The paths of the rows that each side has ended by itself."""

    def take(self, mine: Row | None, theirs: Row | None) -> None:
        """Note the two copies of a row that both sides have seen. A side that has dropped the row has None."""
        row, other = (theirs, None) if mine is None else (mine, theirs)
        if row is None or row.path not in self._paths or row.ended == NEVER:
            return
        if other is None:
            self._ends_ms[row.path, mine is None].append(row.ended)
        elif other.ended not in (NEVER, row.ended):
            self._ended_twice.add(row.path)

    def settle(self) -> None:
        """Flag the versions that must yield, once the delta's rows are merged."""
        current = (self._table.by_id(row.id) for row in self._versions)
        found = [row for row in current if row is not None and _has_name(row) and self._must_yield(row)]
        yielding = [row for row in found if not self._is_last_resort(row, found)]
        for row in yielding:
            self._batch.set_aside(row)
            self._batch.touched.notes.append(
                f"an unfinished write gave way to a change on another machine, and is a conflict copy: {row.path}"
            )

    def _is_last_resort(self, version: Row, yielding: list[Row]) -> bool:
        """Tell whether a version is the latest of several that would all yield, and so leave their path without a file."""
        named = [row for row in self._table.live_at(version.path) if _has_name(row)]
        latest = max(named, key=lambda row: (row.born, row.id))
        return len(named) > 1 and version == latest and all(row in yielding for row in named)

    def _must_yield(self, version: Row) -> bool:
        is_mine = self._mine.has_seen(version.id)
        vector = self._mine if is_mine else self._theirs
        others = [row for row in self._table.ever_at(version.path) if row.id != version.id]
        named = [row for row in others if _has_name(row)]
        if any(row.twin_key == version.twin_key for row in named):
            return False
        # A change of attributes counts only if its content is new too. Otherwise it yields to every edit.
        rivals = [row for row in others if not all(vector.has_seen(dot) for dot in origins_of(row) or {row.id})]
        if named:  # of two unfinished versions, the one that is finished first gets the name
            return not all(map(is_unfinished, rivals))
        if not is_mine and version.path in self._named_before:
            return False  # the other side has replaced the file that this node had, and so has seen it
        was_deleted = bool(rivals) or version.path in self._ended_twice
        return was_deleted or self._has_base_expired(version, others, self._ends_ms[version.path, not is_mine])

    def _has_base_expired(self, version: Row, others: list[Row], ends_ms: list[int]) -> bool:
        """Tell whether the last row that both sides know was replaced by a version's save, but dropped by the other side."""
        common = [row for row in others if self._mine.has_seen(row.id) and self._theirs.has_seen(row.id)]
        latest_birth_ms = max((row.born for row in common), default=0)
        mark = mark_of(version)
        save_ms = mark.save_ms if mark else version.born
        return any(ended_ms >= save_ms and ended_ms > latest_birth_ms for ended_ms in ends_ms)


def _has_name(row: Row) -> bool:
    return row.ended == NEVER and not row.is_conflict_copy
