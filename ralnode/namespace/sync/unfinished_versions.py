"""Makes a conflict copy of each unfinished version (model/mount_marks.py) whose file was concurrently changed.

A version and a concurrent change first meet in a merge in which each side has one of them. That merge flags the
version, so no node shows the fragment in place of the change. The flag is an ordinary change, which the other nodes
follow. The test compares version vectors, and never the clocks of two machines.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import Final

from ralnode.namespace.model.amendments import origins_of
from ralnode.namespace.model.mount_marks import UNFINISHED, is_unfinished, mark_of
from ralnode.namespace.model.rows import NEVER, Dot, Row, Writer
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
        self._versions = [row for row in coming if is_unfinished(row) and not _has_seen(mine, row.id)]
        for writer in mine.ahead_of(theirs):
            values = {"writer": self._table.local_id_of(writer), "seen": theirs.get(writer, 0)}
            self._versions += self._table.rows(_MARKED_AFTER, mark=UNFINISHED.encode(), **values)
        self._paths = {row.path for row in self._versions}
        self._ends_ms: defaultdict[str, list[int]] = defaultdict(list)
        """By path, the ends of the rows that one side has dropped."""
        self._ended_twice: set[str] = set()
        """The paths of the rows that each side has ended by itself."""

    def take(self, row: Row, other: Row | None) -> None:
        """Note a row that both sides have seen. `other` is the other side's copy, or None if that side has dropped it."""
        if row.path not in self._paths or row.ended == NEVER:
            return
        if other is None:
            self._ends_ms[row.path].append(row.ended)
        elif other.ended not in (NEVER, row.ended):
            self._ended_twice.add(row.path)

    def settle(self) -> None:
        """Flag the versions that must yield, once the delta's rows are merged."""
        current = (self._table.by_id(row.id) for row in self._versions)
        yielding = [row for row in current if row is not None and _has_name(row) and self._must_yield(row)]
        for row in yielding:
            self._batch.set_aside(row)
            self._batch.touched.notes.append(
                f"an unfinished write gave way to a change on another machine, and is a conflict copy: {row.path}"
            )

    def _must_yield(self, version: Row) -> bool:
        vector = self._mine if _has_seen(self._mine, version.id) else self._theirs
        others = [row for row in self._table.ever_at(version.path) if row.id != version.id]
        named = [row for row in others if _has_name(row)]
        if any(row.twin_key == version.twin_key for row in named):
            return False
        # A change of attributes counts only if its content is new too. Otherwise it yields to every edit.
        rivals = [row for row in others if not all(_has_seen(vector, dot) for dot in origins_of(row) or {row.id})]
        if named:  # of two unfinished versions, the one that is finished first gets the name
            return not all(map(is_unfinished, rivals))
        return bool(rivals) or version.path in self._ended_twice or self._has_base_expired(version, others)

    def _has_base_expired(self, version: Row, others: list[Row]) -> bool:
        """Tell whether the last row that both sides know was replaced by a version's save, but dropped by the other side."""
        common = [row for row in others if _has_seen(self._mine, row.id) and _has_seen(self._theirs, row.id)]
        latest_birth_ms = max((row.born for row in common), default=0)
        mark = mark_of(version)
        save_ms = mark.save_ms if mark else version.born
        return any(ended_ms >= save_ms and ended_ms > latest_birth_ms for ended_ms in self._ends_ms[version.path])


def _has_seen(vector: Mapping[Writer, int], dot: Dot) -> bool:
    return dot.number <= vector.get(dot.writer, 0)


def _has_name(row: Row) -> bool:
    return row.ended == NEVER and not row.is_conflict_copy
