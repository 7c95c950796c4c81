"""`SegmentTable` keeps the size and live counts of every segment in memory, for the space account and the reclaimer. A
`Transaction` collects its changes in a `CountDelta`, which the committer applies here after the commit.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field

from ralnode_storage_sqlite.index import SegmentRow
from ralnode_storage_sqlite.schema import PAGE_BYTES


@dataclass(slots=True)
class SegmentDelta:
    """The increments to one segment's row. `end` is instead the new value, or None if it is unchanged."""

    end: int | None = None
    live_count: int = 0
    live_bytes: int = 0
    punched_bytes: int = 0


@dataclass(slots=True)
class CountDelta:
    """The changes that one transaction makes to the store's counts."""

    segments: dict[int, SegmentDelta] = field(default_factory=dict)
    retired: list[int] = field(default_factory=list)
    linked_count: int = 0
    linked_bytes: int = 0
    cached_bytes: Counter[int] = field(default_factory=Counter)
    """The change in cached bytes for each value of `until` (see cache.py)."""
    cached_counts: Counter[int] = field(default_factory=Counter)
    """The change in the number of cached blocks for each value of `until`."""

    def segment(self, segment: int) -> SegmentDelta:
        return self.segments.setdefault(segment, SegmentDelta())


class SegmentTable:
    """A mirror of the table `segments`, brought up to date after each commit. It omits holes that free no space."""

    def __init__(self, rows: Iterable[SegmentRow], *, holes_free_space: bool) -> None:
        self._holes_free_space = holes_free_space
        self.rows: dict[int, SegmentRow] = {}
        self.block_count = 0
        self.physical_bytes = 0
        """The disk space of all segments."""
        self.live_bytes = 0
        """The size of the records of all held blocks."""
        for row in rows:
            self._set(row)

    def get(self, segment: int) -> SegmentRow:
        """Return a segment's row, or a row of zeros for an unknown segment."""
        return self.rows.get(segment, SegmentRow(segment, 0, 0, 0, 0))

    def apply(self, delta: CountDelta) -> None:
        for segment, change in delta.segments.items():
            row = self.get(segment)
            end = row.end if change.end is None else change.end
            live_count, live_bytes = row.live_count + change.live_count, row.live_bytes + change.live_bytes
            self._set(SegmentRow(segment, end, live_count, live_bytes, row.punched_bytes + change.punched_bytes))
        for segment in delta.retired:
            self._set(SegmentRow(segment, 0, 0, 0, 0))
            self.rows.pop(segment)

    def _set(self, row: SegmentRow) -> None:
        # A rebuild mistakes space saved by compression for holes, so limit the holes to the dead records.
        holes_bytes_max = max(0, row.end - row.live_bytes) if self._holes_free_space else 0
        row = row._replace(punched_bytes=min(row.punched_bytes, holes_bytes_max))
        before = self.get(row.id)
        self.block_count += row.live_count - before.live_count
        self.physical_bytes += physical_bytes(row) - physical_bytes(before)
        self.live_bytes += row.live_bytes - before.live_bytes
        self.rows[row.id] = row


def physical_bytes(row: SegmentRow) -> int:
    """Return a segment's disk space: its length in whole pages, less its holes, plus a page for the list of holes."""
    pages = -(-row.end // PAGE_BYTES) + (row.punched_bytes > 0)
    return max(0, pages * PAGE_BYTES - row.punched_bytes)
