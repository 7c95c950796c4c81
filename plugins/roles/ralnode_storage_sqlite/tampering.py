"""`VerifiedPlaces` remembers which records were hashed recently, when they were stored or read, so that the reader need not
hash new or popular blocks again. It lives in memory, and is bounded in time and size.

It covers only segments, where a place is never reused for another record. A place can become a hole, but the reclaimer
calls `forget` first, so a reader that calls `has` after its read is safe. `TamperDetector` notices when another program
writes to a segment. Several threads use both classes at once.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Final

from ralnode_storage_sqlite.disk import Disk, Stamp
from ralnode_storage_sqlite.index import Place

_COUNT_MAX: Final = 16_384
"""The most places in one generation. The two generations take about 2 MiB, and cover 32 GiB of 1 MiB blocks."""
_OFFSET_BITS: Final = 48


class VerifiedPlaces:
    """A set of places that expire after between half and all of `seconds`, or sooner when many are added. With 0 it
    stays empty.
    """

    def __init__(self, seconds: float, clock: Callable[[], float] = time.monotonic) -> None:
        self._half_seconds = seconds / 2
        self._clock = clock
        self._rotates_at = clock() + self._half_seconds
        self._new: set[int] = set()
        self._old: set[int] = set()
        self.epoch = 0
        """A counter that `forget` advances. Take it before reading a place, and pass it to `add`."""
        self._lock = threading.Lock()

    def add(self, places: Iterable[Place], epoch: int) -> None:
        """Remember places as verified. Do nothing if `forget` was called since `epoch`, as it may have concerned these
        places.
        """
        with self._lock:
            if epoch != self.epoch or self._half_seconds <= 0:
                return
            self._rotate_if_due()
            for place in places:
                self._new.add(_packed(place))
                if len(self._new) >= _COUNT_MAX:
                    self._rotate()

    def has(self, place: Place) -> bool:
        """Tell whether a place was verified recently. Call this after reading its bytes."""
        with self._lock:
            self._rotate_if_due()
            packed = _packed(place)
            return packed in self._new or packed in self._old

    def forget(self, places: Iterable[Place]) -> None:
        """Forget places. Call this before their bytes are freed."""
        with self._lock:
            self.epoch += 1
            for packed in map(_packed, places):
                self._new.discard(packed)
                self._old.discard(packed)

    def _rotate_if_due(self) -> None:
        if (now := self._clock()) >= self._rotates_at:
            if now >= self._rotates_at + self._half_seconds:
                self._new = set()
            self._rotate()

    def _rotate(self) -> None:
        self._old, self._new = self._new, set()
        self._rotates_at = self._clock() + self._half_seconds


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
        """Tell whether another program has changed a segment since the first call for it. Call this before the first
        read, and after each read whose bytes are to be trusted.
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


def _packed(place: Place) -> int:
    """Pack a place into one integer, which halves the memory of the sets."""
    return place.file << _OFFSET_BITS | place.offset
