"""`Evictor` frees space by evicting cached blocks, and only when space is lacking. The store wraps puts, links and
reservations in `with_eviction`. The writer removes the blocks from the index, and the reclaimer frees their bytes.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final, TypeVar

from ralnode.api import StorageFullError
from ralnode.api.limits import MIB
from ralnode_storage_sqlite.changes import EvictCache
from ralnode_storage_sqlite.parts import Parts
from ralnode_storage_sqlite.reclaim import Reclaimer
from ralnode_storage_sqlite.space_account import SpaceShortageError
from ralnode_storage_sqlite.writer import Writer

T = TypeVar("T")

_AHEAD_BYTES_MAX: Final = 32 * MIB
_AHEAD_DIVISOR: Final = 256
"""The divisor of the capacity that gives how much more is evicted than is lacking (up to `_AHEAD_BYTES_MAX`), so that
the next write is not refused first.
"""
_GRACE_WAIT_SECONDS_MAX: Final = 45.0
"""The longest that a write waits for the room of spared blocks (cache.py). The grace is usually shorter than this."""
_GRACE_POLL_SECONDS: Final = 0.25


class Evictor:
    """Runs one eviction at a time. A caller that finds that another has evicted meanwhile retries before
    evicting more.
    """

    def __init__(self, parts: Parts, writer: Writer, reclaimer: Reclaimer) -> None:
        self._account = parts.account
        self._writer = writer
        self._reclaimer = reclaimer
        self._lock = asyncio.Lock()
        self._round_count = 0

    async def with_eviction(self, attempt: Callable[[], Awaitable[T]]) -> T:
        """Run `attempt`, evicting and retrying whenever it raises `SpaceShortageError`. Re-raise that error if eviction
        cannot help. If only spared blocks can make the room, wait for the end of the grace.
        """
        waited_seconds = 0.0
        while True:
            round_count = self._round_count
            try:
                return await attempt()
            except SpaceShortageError as error:
                was_in_grace = bool(self._account.cache.spared)
                if await self._evict(error.shortfall_bytes, round_count):
                    continue
                would_fit = was_in_grace and 0 < error.shortfall_bytes <= self._account.cache.bytes
                if not would_fit or waited_seconds >= _GRACE_WAIT_SECONDS_MAX:
                    raise
            await asyncio.sleep(_GRACE_POLL_SECONDS)
            waited_seconds += _GRACE_POLL_SECONDS

    async def evict_for_room(self, needed_bytes: int = 0) -> None:
        """Evict until the space account has `needed_bytes` of room beside what it always keeps free, or no cache is
        left.
        """
        if (shortfall_bytes := needed_bytes - self._account.room_bytes()) > 0:
            await self._evict(min(shortfall_bytes, self._account.evictable_room_bytes), self._round_count)

    async def _evict(self, shortfall_bytes: int, round_count: int) -> bool:
        """Evict for `shortfall_bytes`, and tell whether a retry may succeed. Nothing is evicted if all of the cache would
        not be enough.
        """
        async with self._lock:
            if self._round_count != round_count:
                return True
            if not 0 < shortfall_bytes <= self._account.evictable_room_bytes:
                return False
            used_bytes = self._account.used_bytes
            block_count = self._account.block_count
            aim_bytes = shortfall_bytes + min(_AHEAD_BYTES_MAX, self._account.capacity_bytes // _AHEAD_DIVISOR)
            has_more = True
            while has_more and (left_bytes := aim_bytes - used_bytes + self._account.used_bytes) > 0:
                _, has_more = await self._writer.submit(EvictCache(left_bytes, self._account.cache))
                await self._reclaim()
            self._round_count += 1
            return self._account.used_bytes < used_bytes or self._account.block_count < block_count

    async def _reclaim(self) -> None:
        """Free the bytes of evicted blocks. Small records are freed only by compacting their segment."""
        with suppress(StorageFullError):  # no room for the copies: the next eviction may empty the segment
            await self._reclaimer.reclaim()
            await self._reclaimer.compact()
