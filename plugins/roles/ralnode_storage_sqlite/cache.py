"""The rules that say which blocks are cache and when they may be evicted, and `Cache`, which keeps the clock and totals
for them.

Each block has a number `until` in the index, in minutes:

- 0 marks a replica.
- A positive value marks a cached block, which may be evicted from that minute on, lowest first. A released block has
  the minute of its release, and a staged block a minute in the future.
- A negative value marks a replica on which an unfinished add relies. If it is deleted, it stays as cache until minute
  `-until`.

The minutes count how long the store has been open in its whole life, so a wrong wall clock can neither pin a block nor
expire it early. They stand still while blocks are being staged, so that an add may take longer than a day. Each start
skips a day, so that uploads abandoned by the last run do not keep space from their retries.

The blocks that the last run has staged may belong to a file that is still open in a mount. They are therefore *spared*
for a short *grace* after the start (ralnode/blocks/staging_grace.py). The skipped day is written to the index only when
the grace has ended, so a restart during the grace spares the same blocks again.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final

from ralnode.api import BlockKey

DAY_MINUTES: Final = 24 * 60
STAGED_MINUTES: Final = DAY_MINUTES + 60
"""The time for which a staged block is protected. The extra hour saves an index write if it is staged again within that
hour.
"""

_PAUSE_SECONDS: Final = 600.0
"""The time for which the clock stands still after each staging. An add may have to wait that long for space."""

_AHEAD_MINUTES_MAX: Final = 1000 * STAGED_MINUTES
"""The furthest that a start moves the clock ahead. Each restart during a grace can put staged blocks one more day ahead
of the saved minute. An `until` beyond this limit is taken for damage, and does not move the clock.
"""

_READ_MAX: Final = 32_768
"""The most keys in one generation of recently read blocks. The two generations take about 8 MiB."""


def staged_until(until: int, minute: int) -> int:
    """Return a block's new `until` when an add relies on it from `minute` on."""
    if abs(until) >= minute + DAY_MINUTES:
        return until
    return minute + STAGED_MINUTES if until > 0 else -minute - STAGED_MINUTES


def released_until(until: int, minute: int) -> int:
    """Return a block's new `until` when it is released. A block that is already evictable keeps its place in the
    order.
    """
    return until if 0 < until <= minute else minute


class _Total:
    """A sum over the cached blocks, such as their size. It is kept by `until` for the blocks that are not yet
    evictable, and as one number for the others.
    """

    def __init__(self, by_until: Mapping[int, int]) -> None:
        self.by_until = Counter(by_until)
        self._evictable = 0

    def spared(self, spared: range) -> int:
        if not spared:
            return 0
        return sum(amount for until, amount in self.by_until.items() if until in spared)

    def evictable(self, minute: int, spared: range) -> int:
        """Return the sum over the blocks that may be evicted in this minute, and drop their entries from `by_until`."""
        due = [until for until in self.by_until if until <= minute and until not in spared]
        for until in due:
            self._evictable += self.by_until.pop(until)
        return self._evictable


class Cache:
    """The store's minute clock, the totals of evictable blocks, and the recently read blocks. Only the event loop changes
    it, except through `note_read` and `take_read`.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic, *, has_grace: bool = False) -> None:
        self._clock = clock
        self._has_grace = has_grace
        """Whether the first `load` begins a grace."""
        self._is_loaded = False
        self.spared = range(0)
        """The `until` values of the blocks that the grace keeps from eviction and deletion. Empty outside a grace."""
        self._opened_at = clock()
        self._staged_at: float | None = None
        self._paused_seconds = 0.0
        self._first_minute = 1
        self.saved_minute = 0
        """The minute that was last written to the index."""
        self._bytes = _Total({})
        self._blocks = _Total({})
        self._read: set[BlockKey] = set()
        self._read_before: set[BlockKey] = set()

    def load(self, minute: int, cached: Sequence[tuple[int, int, int]]) -> None:
        """Load the state from the index: its saved `minute`, and the result of `Index.cached`.

        The first call moves the clock ahead by a day, and at least to the `until` of every staged block. Later calls
        follow a repair of the index. They leave the clock alone, because this run's writes still rely on their blocks.
        """
        self.saved_minute = minute
        self._bytes = _Total({until: size_bytes for until, size_bytes, _ in cached})
        self._blocks = _Total({until: block_count for until, _, block_count in cached})
        if self._is_loaded:
            return
        self._is_loaded = True
        staged = [until for until in self._bytes.by_until if minute < until <= minute + _AHEAD_MINUTES_MAX]
        next_day = max(1, minute) + STAGED_MINUTES
        self._first_minute = max([next_day, *staged])
        self._opened_at = self._clock()
        if staged and self._has_grace:
            self._first_minute += 1  # a block that is released from now on is not spared
            self.spared = range(minute + 1, self._first_minute)

    def end_grace(self) -> None:
        self.spared = range(0)

    def minute_to_save(self, minute: int) -> int:
        """Return the minute to write to the index: the clock's `minute`, or during the grace the one that was loaded."""
        return self.spared.start - 1 if self.spared else minute

    @property
    def minute(self) -> int:
        now = self._clock()
        return self._first_minute + int((now - self._opened_at - self._total_pause_seconds(now)) / 60)

    def note_staging(self) -> None:
        """Note that blocks are being staged, which stops the clock for `_PAUSE_SECONDS`."""
        now = self._clock()
        self._paused_seconds, self._staged_at = self._total_pause_seconds(now), now

    def _total_pause_seconds(self, now: float) -> float:
        since = 0.0 if self._staged_at is None else now - self._staged_at
        return self._paused_seconds + min(since, _PAUSE_SECONDS)

    def count(self, size_bytes: Mapping[int, int], block_counts: Mapping[int, int]) -> None:
        """Apply a commit's changes to the cached bytes and blocks, which are given for each `until`."""
        self._bytes.by_until.update(size_bytes)
        self._blocks.by_until.update(block_counts)

    @property
    def bytes(self) -> int:
        """Return how many bytes may be evicted, either now or when the grace has ended."""
        return self.evictable_bytes + self.spared_bytes

    @property
    def block_count(self) -> int:
        """Return how many blocks may be evicted, either now or when the grace has ended."""
        return self.evictable_count + self._blocks.spared(self.spared)

    @property
    def spared_bytes(self) -> int:
        return self._bytes.spared(self.spared)

    @property
    def evictable_bytes(self) -> int:
        """Return how many bytes may be evicted now."""
        return self._bytes.evictable(self.minute, self.spared)

    @property
    def evictable_count(self) -> int:
        """Return how many blocks may be evicted now."""
        return self._blocks.evictable(self.minute, self.spared)

    # --- second chances

    def note_read(self, keys: Iterable[BlockKey]) -> None:
        """Remember that these cached blocks were read, so that eviction gives them a second chance."""
        self._read.update(keys)
        if len(self._read) >= _READ_MAX:
            self._read, self._read_before = set(), self._read

    def take_read(self, keys: Iterable[BlockKey]) -> set[BlockKey]:
        """Return the keys that were read recently, and forget those reads. This may be called from any thread."""
        found = {key for key in keys if key in self._read or key in self._read_before}
        self._read.difference_update(found)
        self._read_before.difference_update(found)
        return found
