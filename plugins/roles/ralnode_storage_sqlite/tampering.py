"""`TamperDetector` notices when another program writes to a segment. The reader then hashes that segment's blocks,
because a checksum guards against accidents only. Several threads use the detector at once.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from ralnode_storage_sqlite.disk import Disk, Stamp


class TamperDetector:
    """Detects writes to segments by other programs, from each segment's stamp after the store's own last change. A
    changed segment is distrusted until the next start.

    Two cases go unnoticed: a change during one of the store's own writes to that segment, and a change that restores
    the modification time.
    """

    def __init__(self, disk: Disk) -> None:
        self._disk = disk
        self._stamps: dict[int, Stamp | None] = {}
        """The expected stamp of each segment, or None while the store is writing to it."""
        self._changed: set[int] = set()

    @contextmanager
    def own_change(self, segment: int, descriptor: int) -> Iterator[None]:
        """Enclose one of the store's own changes to a segment. Only one thread may make such changes."""
        self.is_tampered(segment, descriptor)  # or our own change would cover up the other
        self._stamps[segment] = None
        try:
            yield
        finally:
            self._stamps[segment] = self._disk.stamp(descriptor)

    def is_tampered(self, segment: int, descriptor: int) -> bool:
        """Tell whether another program has changed a segment since the first call for it. Call this after each read
        whose bytes are to be trusted.
        """
        if segment in self._changed:
            return True
        known = self._stamps.get(segment, _UNKNOWN)
        now = self._disk.stamp(descriptor)
        if known is _UNKNOWN:
            self._stamps.setdefault(segment, now)
        elif known not in (None, now) and self._stamps[segment] is known:  # else: a change of ours began meanwhile
            self._changed.add(segment)
            return True
        return False


_UNKNOWN: Final = Stamp(-1, -1, -1)
