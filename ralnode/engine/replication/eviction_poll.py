"""`EvictionPoll` decides when to ask the store which cached blocks it has evicted, since the store does not report
that.

Until the block table knows of an eviction, peers hear that this node can send the block. They then ask for it in vain,
and may take a lost file for readable. `Replicator` calls the poll with every measurement of usage.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ralnode.api import Keys, Usage
from ralnode.engine.blockmap.block_rows import ABSENT, CACHED
from ralnode.engine.blockmap.block_table import BlockTable
from ralnode.engine.events import FindEvicted

_SMALL_CACHE_BLOCKS: Final = 16_384
"""A cache with more blocks is polled only when it has shrunk, and not after every write."""
_REST_FACTOR: Final = 20
"""The next poll waits this many times as long as the last poll took."""


class EvictionPoll:
    """The state of the poll. One poll runs at a time, and none while the store is idle, so that its disk can sleep."""

    def __init__(self, table: BlockTable) -> None:
        self._table = table
        self._figures = (0, 0, 0)
        """The used bytes, the cache bytes and the number of cached blocks at the last measurement."""
        self._began: float | None = None
        self._rested_at = 0.0
        self._parts: Iterator[tuple[Keys, bool]] = iter(())

    def measured(self, usage: Usage, now_seconds: float) -> list[FindEvicted]:
        if self._began is not None or now_seconds < self._rested_at:
            return []
        count = self._table.count(CACHED)
        before, self._figures = self._figures, (usage.used_bytes, usage.cache_bytes, count)
        if self._figures == before or not count or (count > _SMALL_CACHE_BLOCKS and usage.cache_bytes >= before[1]):
            return []
        self._began, self._parts = now_seconds, self._table.keys_where(lambda rows: rows.held == CACHED)
        return self._next(now_seconds)

    def found(self, keys: Keys, now_seconds: float) -> list[FindEvicted]:
        """Take the store's answer, and return the next question. Blocks that have become copies meanwhile stay copies."""
        if len(keys):
            self._table.set_held(keys[self._table.held_of(keys) == CACHED], ABSENT)
        return self._next(now_seconds)

    def _next(self, now_seconds: float) -> list[FindEvicted]:
        for keys, _ in self._parts:
            return [FindEvicted(keys)]
        if self._began is not None:
            self._rested_at = now_seconds + _REST_FACTOR * (now_seconds - self._began)
            self._began = None
        return []
