"""`Quarantine` retries quarantined and banned blocks, and puts those that match their hash back into use.

A cable, a controller or the memory can make good bytes look bad for a while. The bytes of these blocks are still in
their places.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from ralnode.api import BlockKey, StorageError
from ralnode.util.pauses import doubling_pauses
from ralnode_storage_sqlite.changes import ROWS_PER_CHANGE, UpdateIndex
from ralnode_storage_sqlite.index import Place, pieces
from ralnode_storage_sqlite.losses import Losses
from ralnode_storage_sqlite.parts import Parts
from ralnode_storage_sqlite.reader import Reader
from ralnode_storage_sqlite.reclaim import Reclaimer
from ralnode_storage_sqlite.transaction import Transaction
from ralnode_storage_sqlite.writer import Writer

RETRY_SECONDS_MIN: Final = 2.0
_RETRY_SECONDS_MAX: Final = 24 * 3600.0
"""The limit up to which the pause between attempts doubles, so that a bad sector is rarely read and a sleeping disk
rarely woken.
"""
_LINKED_RETRY_SECONDS_MAX: Final = 60.0
"""The longest pause while linked files are unreachable. A user's disk is often unplugged for days, and looking for its
files costs little.
"""
_START_SECONDS: Final = 2.0
_REST_FACTOR: Final = 10
"""A pause lasts at least this many times as long as the attempt before it."""


class RetryResult(NamedTuple):
    """The outcome of one attempt at all quarantined blocks."""

    recovered_count: int
    remaining: Sequence[BlockKey]


class Quarantine:
    """Retries blocks in the background and on request. `Losses` reports the blocks that are held again."""

    def __init__(self, parts: Parts, writer: Writer, reader: Reader, losses: Losses, reclaimer: Reclaimer) -> None:
        self._was_tried = asyncio.Event()
        self._index = parts.index
        self._log = parts.log
        self._writer = writer
        self._reader = reader
        self._losses = losses
        self._reclaimer = reclaimer
        self._lock = asyncio.Lock()

    async def run(self) -> None:
        """Try all blocks at the start, soon after each new loss, and then at growing intervals, until cancelled."""
        retry_due = self._losses.retry_due
        pauses = doubling_pauses(2 * RETRY_SECONDS_MIN, _RETRY_SECONDS_MAX)
        while True:
            retry_due.clear()
            began, is_done = time.monotonic(), False
            with suppress(StorageError):  # the status names what is wrong with the disk
                is_done = not (await self.retry()).remaining and not self._losses.has_banned
            self._was_tried.set()
            await asyncio.sleep(_REST_FACTOR * (time.monotonic() - began))
            pause_seconds = next(pauses)
            if self._losses.unreachable and pause_seconds > _LINKED_RETRY_SECONDS_MAX:
                pauses = doubling_pauses(_LINKED_RETRY_SECONDS_MAX, _RETRY_SECONDS_MAX)
                pause_seconds = next(pauses)
            with suppress(TimeoutError):
                async with asyncio.timeout(None if is_done else pause_seconds):
                    await retry_due.wait()
                pauses = doubling_pauses(2 * RETRY_SECONDS_MIN, _RETRY_SECONDS_MAX)
                await asyncio.sleep(RETRY_SECONDS_MIN)

    async def wait_for_first_attempt(self) -> None:
        """Give the first attempt a moment, so that a node usually starts with its recovered blocks."""
        with suppress(TimeoutError):
            async with asyncio.timeout(_START_SECONDS):
                await self._was_tried.wait()

    async def retry(self) -> RetryResult:
        """Read every block that is set aside and has not been stored again. Raises StorageError."""
        async with self._lock:
            recovered_count = await self._retry_banned()
            remaining: set[BlockKey] = set()
            recovered: set[BlockKey] = set()
            last_id = 0
            while rows := await self._index.quarantined(last_id, ROWS_PER_CHANGE):
                last_id, places = rows[-1][0], {key: place for _, key, place in rows}
                self._losses.quarantined.update(places)
                remaining.update(places)
                recovered.update(await self._restore(places))
            if recovered_count := recovered_count + len(recovered):
                self._log.info("%d blocks that were set aside can be read again, and are in use", recovered_count)
            return RetryResult(recovered_count, list(remaining - recovered))

    async def _retry_banned(self) -> int:
        count = 0
        for piece in pieces(self._losses.banned, ROWS_PER_CHANGE):
            places = await self._index.places(piece)
            self._losses.unban([key for key in piece if key not in places])  # they were deleted meanwhile
            good = await self._reader.find_good(places)
            self._losses.unban(good)
            self._losses.report_recovered(good)
            count += len(good)
        return count

    async def _restore(self, places: dict[BlockKey, Place]) -> Sequence[BlockKey]:
        good = {key: places[key] for key in await self._reader.find_good(places)}
        if not good:
            return []
        try:
            async with self._reclaimer.lock:  # the reclaimer must not remove a segment that gets a block back
                restored: list[BlockKey] = await self._writer.submit(UpdateIndex(Transaction.restore, good))
        except StorageError:  # the store is full or read-only, and serves them from the quarantine meanwhile
            return []
        self._losses.forget_quarantined(restored)
        self._losses.report_recovered(restored)
        return restored
