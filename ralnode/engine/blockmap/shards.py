"""`Shards` stores the block table's rows in pieces, so that the cost of a change depends on its size and not on the
table's.

New rows go into one *recent* shard. When that is full, rows move in batches to the *main* shards, which divide the key
space among them. A small pool has only the recent shard.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Final

import numpy as np

from ralnode.api import Keys
from ralnode.engine.blockmap.block_rows import NO_ROWS, Indexes, Rows, States, Tally
from ralnode.engine.blockmap.key_sets import NO_KEYS
from ralnode.engine.blockmap.root_numbers import Numbers
from ralnode.engine.placement.plan_totals import Totals

SHARD_ROWS_MAX: Final = 65_536
"""The most rows in a main shard. Copying or summing them takes a millisecond."""
RECENT_ROWS_MAX: Final = 16_384
"""The most rows in the recent shard outside bulk inserts. Every new file copies and sums that shard."""
_BULK_FACTOR: Final = 16
_BULK_ROWS_MAX: Final = 262_144
"""During bulk inserts the recent shard holds up to `_BULK_FACTOR` batches and this many rows, so that each move takes
about a thousand rows into a shard.
"""
_TIDIED_MAX: Final = 8


@dataclass(slots=True, eq=False)
class Shard:
    """Rows ascending by key, and what has been worked out from them. `Shards` changes it."""

    rows: Rows
    totals: Totals | None = None
    """The plan's totals for this shard; None unless the plan has placed every row, and no row has changed since."""
    is_stale: bool = False
    """Whether the shard may have rows of files that have gone or got other options."""
    tally: Tally | None = None
    missing_files: tuple[int, Numbers] | None = None
    """A cached answer: a limit, and up to that many files with missing blocks."""
    urgency: int | None = None
    """The cached urgency (priority, then rank) of the most urgent block that is planned here and absent."""
    last_file: int | None = None


class Shards:
    def __init__(self) -> None:
        self.recent = Shard(NO_ROWS)
        self.main: list[Shard] = []
        self.count = 0
        """The number of rows in all shards."""
        self._bounds: Keys = NO_KEYS
        """The least key of each main shard but the first."""
        self._tally: Tally = np.zeros((2, 2, 4), np.int64)
        self._untallied = {self.recent}

    def all(self) -> list[Shard]:
        return [*self.main, self.recent]

    def locate(self, keys: Keys) -> Iterator[tuple[Shard, Indexes, Indexes]]:
        """Yield each shard that has some of these keys, their indexes in its rows, and those in `keys`."""
        at, found = _find(self.recent.rows.keys, keys)
        if len(at):
            yield self.recent, at, found
        if not self.main or len(at) == len(keys):
            return
        order = np.argsort(keys, kind="stable")
        keys = keys[order]
        ends = np.concatenate(([0], keys.searchsorted(self._bounds), [len(keys)]))
        for number in np.flatnonzero(np.diff(ends)).tolist():
            shard, start = self.main[number], ends[number]
            at, found = _find(shard.rows.keys, keys[start : ends[number + 1]])
            if len(at):
                yield shard, at, order[start + found]

    def locate_one(self, key: int) -> tuple[Rows, int] | None:
        """Return the rows that contain a key, and its index in them. For one key this is much cheaper than `locate`."""
        wanted, shards = np.uint64(key), [self.recent]
        if self.main:
            shards.append(self.main[self._bounds.searchsorted(wanted, "right")])
        for shard in shards:
            keys = shard.rows.keys
            if (at := int(keys.searchsorted(wanted))) < len(keys) and keys.item(at) == key:
                return shard.rows, at
        return None

    def between(self, first: int, last: int) -> Iterator[Rows]:
        """Yield the rows with first <= key <= last, shard by shard."""
        low, high = np.uint64(first), np.uint64(last)
        start, end = self._bounds.searchsorted([low, high], "right").tolist()
        for shard in (*self.main[start : end + 1], self.recent):
            keys = shard.rows.keys
            yield shard.rows[keys.searchsorted(low) : keys.searchsorted(high, "right")]

    def insert(self, rows: Rows, *, spares_main: bool = False) -> None:
        """Add rows that are ascending and new. If it `spares_main`, they stay in the recent shard for as long as they can."""
        self.replace(self.recent, self.recent.rows.merged(rows))
        limit = _BULK_ROWS_MAX if spares_main else min(_BULK_ROWS_MAX, max(RECENT_ROWS_MAX, _BULK_FACTOR * len(rows)))
        if (excess := len(self.recent.rows) - limit) > 0:
            self._flush_recent(min(excess, 2 * len(rows)), len(self.main) + 1)

    @property
    def is_tidy(self) -> bool:
        return len(self.recent.rows) <= RECENT_ROWS_MAX

    @property
    def is_recent_filling(self) -> bool:
        """Tell whether a few more batches would push rows into the main shards even if these are to be spared."""
        return len(self.recent.rows) > _BULK_ROWS_MAX * 3 // 4

    def tidy(self) -> None:
        """Move some of what a bulk of rows has left in the recent shard."""
        self._flush_recent(len(self.recent.rows) - RECENT_ROWS_MAX // 2, _TIDIED_MAX)

    def replace(self, shard: Shard, rows: Rows, totals: Totals | None = None, tally: Tally | None = None) -> None:
        """Give a shard other rows, with their `totals` and `tally` if these are known."""
        self.count += len(rows) - len(shard.rows)
        rows = Rows.of(rows.columns) if shard is self.recent else rows.compact()
        shard.rows, shard.totals, shard.last_file = rows, totals, None
        self._set_tally(shard, tally)

    def set_held(self, shard: Shard, at: Indexes, held: States | int) -> None:
        column = shard.rows.held.copy()
        column[at] = held
        shard.rows = replace(shard.rows, held=column)
        self._set_tally(shard, None)

    def tally(self) -> Tally:
        """Return the sum over all shards. Each has its own afterwards."""
        while self._untallied:
            shard = self._untallied.pop()
            self._set_tally(shard, shard.rows.tally())
        return self._tally

    def _set_tally(self, shard: Shard, tally: Tally | None) -> None:
        if shard.tally is not None:
            self._tally -= shard.tally
        shard.tally, shard.missing_files, shard.urgency = tally, None, None
        if tally is None:
            self._untallied.add(shard)
        else:
            self._untallied.discard(shard)
            self._tally += tally

    def drop_empty(self) -> None:
        kept = [shard for shard in self.main if len(shard.rows)]
        if len(kept) < len(self.main):
            self._set_main(kept)

    def _flush_recent(self, row_count: int, shard_count_max: int) -> None:
        """Move about so many recent rows, into those main shards for which there are the most."""
        recent, main = self.recent.rows, self.main or [Shard(self.recent.rows[np.empty(0, np.int64)])]
        ends = np.concatenate(([0], recent.keys.searchsorted(self._bounds), [len(recent)]))
        counts = np.diff(ends)
        order = np.argsort(-counts, kind="stable")[:shard_count_max]
        stay, pieces = np.ones(len(recent), bool), [[shard] for shard in main]
        for number in order[: int(counts[order].cumsum().searchsorted(row_count)) + 1].tolist():
            moving = slice(ends[number], ends[number + 1])
            stay[moving] = False
            pieces[number] = self._split(main[number], main[number].rows.merged(recent[moving]))
        self.replace(self.recent, recent[stay])
        self._set_main([shard for some in pieces for shard in some if len(shard.rows)])

    def _split(self, shard: Shard, rows: Rows) -> list[Shard]:
        """Put the rows into this shard, and into as many new ones after it as they need."""
        parts = -(-len(rows) // SHARD_ROWS_MAX)
        if parts <= 1:
            self.replace(shard, rows)
            return [shard]
        shards = [shard, *(Shard(NO_ROWS, is_stale=shard.is_stale) for _ in range(parts - 1))]
        for each, indexes in zip(shards, np.array_split(np.arange(len(rows)), parts), strict=True):
            self.replace(each, rows[indexes])
        return shards

    def _set_main(self, shards: list[Shard]) -> None:
        self.main = shards
        self._bounds = np.array([shard.rows.keys[0] for shard in shards[1:]], np.uint64)


def _find(known: Keys, keys: Keys) -> tuple[Indexes, Indexes]:
    """Return the indexes of the keys that both have, in `known` and in `keys`."""
    if not len(known):
        return np.empty(0, np.int64), np.empty(0, np.int64)
    at = known.searchsorted(keys)
    (found,) = (known.take(at, mode="clip") == keys).nonzero()
    return at[found], found
