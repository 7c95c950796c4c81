"""Which blocks are cache, and when they may go.

`until` of a block, in minutes: 0 for a copy. Above 0 it is cache, which may be evicted from that minute on, lowest first: a
block let go has the minute in which that was, a staged one has one that is still to come. Below 0 it is a copy that an add
relies on until then: deleted, it stays as cache for as long.

The minutes are those that the store has been open in all its life. No clock of the machine can make a block immortal or end
its day too early. They stand still while something is being staged, so that an add may take longer than a day. A start counts as a day:
uploads that the last run has left must not keep the room from those that are sent again.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from typing import Final

from ralnode.api import BlockKey

DAY_MINUTES: Final = 24 * 60
STAGED_MINUTES: Final = DAY_MINUTES + 60
"""Staged again within the first hour, nothing needs to be written."""

_PAUSE_SECONDS: Final = 600.0
"""The longest between two stagings of one add: it may have to wait for room."""

_READ_MAX: Final = 32_768
"""Of one generation; two take about 8 MiB."""


def staged_until(until: int, minute: int) -> int:
    """What becomes of a block's `until` when an add relies on it from this minute on."""
    if abs(until) >= minute + DAY_MINUTES:
        return until
    return minute + STAGED_MINUTES if until > 0 else -minute - STAGED_MINUTES


def released_until(until: int, minute: int) -> int:
    """When the block is let go. What was let go before keeps its place in the order."""
    return until if 0 < until <= minute else minute


class Cache:
    """Only the event loop changes it, but for `take_read`."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._opened_at = clock()
        self._staged_at: float | None = None
        self._still_seconds = 0.0
        self._first_minute = 1
        self.saved_minute = 0
        """As the index has it."""
        self._staged_bytes: Counter[int] = Counter()
        self._bytes = 0
        self._read: set[BlockKey] = set()
        self._read_before: set[BlockKey] = set()

    def load(self, minute: int, cached: Iterable[tuple[int, int]]) -> None:
        """Goes on a day after the minute that the index knows, with the bytes that are there by `until`."""
        self._first_minute, self.saved_minute, self._opened_at = max(1, minute) + STAGED_MINUTES, minute, self._clock()
        self._staged_at, self._still_seconds = None, 0.0
        self._staged_bytes, self._bytes = Counter(dict(cached)), 0

    @property
    def minute(self) -> int:
        now = self._clock()
        return self._first_minute + int((now - self._opened_at - self._stood_still(now)) / 60)

    def stages(self) -> None:
        """Something is staged now."""
        now = self._clock()
        self._still_seconds, self._staged_at = self._stood_still(now), now

    def _stood_still(self, now: float) -> float:
        since = 0.0 if self._staged_at is None else now - self._staged_at
        return self._still_seconds + min(since, _PAUSE_SECONDS)

    def count(self, changes: Mapping[int, int]) -> None:
        """More or fewer bytes, by `until`."""
        self._staged_bytes.update(changes)

    @property
    def bytes(self) -> int:
        """What may be evicted now."""
        minute = self.minute
        for until in [until for until in self._staged_bytes if until <= minute]:
            self._bytes += self._staged_bytes.pop(until)
        return self._bytes

    # --- second chances

    def note_read(self, keys: Iterable[BlockKey]) -> None:
        """Of cached blocks."""
        self._read.update(keys)
        if len(self._read) >= _READ_MAX:
            self._read, self._read_before = set(), self._read

    def take_read(self, keys: Iterable[BlockKey]) -> set[BlockKey]:
        """Those that were read since they were last asked about here. May be called in a thread."""
        found = {key for key in keys if key in self._read or key in self._read_before}
        self._read.difference_update(found)
        self._read_before.difference_update(found)
        return found
