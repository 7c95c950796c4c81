"""`PutAdmission` prepares a batch of changes for the writer (writer.py). It removes from each put the blocks that the
store already has, and charges the rest to the `SpaceAccount`. A change that does not fit fails before anything is
written.
"""

from __future__ import annotations

import asyncio
from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from ralnode.api import Block, BlockKey, StorageFullError
from ralnode_storage_sqlite import carfile
from ralnode_storage_sqlite.changes import Change, CompactBlocks, LinkFile, PutBlocks
from ralnode_storage_sqlite.index import FEW_KEYS, BlockRow
from ralnode_storage_sqlite.parts import Parts
from ralnode_storage_sqlite.space_account import Cost


@dataclass(slots=True)
class PendingChange:
    """A submitted change, and the future on which its caller waits.

    `bytes_in_flight` goes back to the space account when the change ends. `reservation_bytes` goes back to the caller's
    reservation only if the change fails.
    """

    change: Change
    future: asyncio.Future[Any]
    bytes_in_flight: int = 0
    reservation_bytes: int = 0
    has_failed: bool = False
    has_succeeded: bool = False

    def fail(self, error: Exception) -> None:
        if self.has_succeeded:
            return
        self.has_failed = True
        if not self.future.done():
            self.future.set_exception(error)

    def succeed(self, answer: Any) -> None:
        self.has_succeeded = not self.has_failed
        if not self.future.done():  # or the waiter was cancelled
            self.future.set_result(answer)


class PutAdmission:
    """Deduplicates puts and accounts for their space. Only the writer's task calls it."""

    def __init__(self, parts: Parts) -> None:
        self._index = parts.index
        self._account = parts.account
        self._dir = parts.store_dir
        self._segments = parts.segments
        self._log = parts.log
        self._threads = parts.threads
        self._last_free_bytes = 0

    async def admit(self, batch: Sequence[PendingChange], written: Sequence[Container[BlockKey]]) -> bool:
        """Reduce each put to its new blocks, and take space for the batch.

        `written` holds the keys of earlier batches that are not committed yet. Their space is counted twice, so if the
        batch does not fit beside them, take nothing and return False: the caller asks again after the commit. If
        `written` is empty, fail the changes that do not fit and return True.
        """
        puts = [entry.change for entry in batch if isinstance(entry.change, PutBlocks)]
        offered = {block.key: block for put in puts for block in put.offered}
        is_small = not written and 0 < len(offered) <= FEW_KEYS
        if is_small:
            entries = await self._threads.write(self._look_up_and_measure, sorted(offered))
        else:
            entries = await self._index.entries(sorted(offered))
        await self._deduplicate(puts, offered, entries, written)
        if any(_takes_room(entry.change) for entry in batch):
            free_bytes = self._last_free_bytes if is_small else await self._free_bytes(is_fresh=not written)
            if written and not self._try_admit_all(batch, free_bytes):
                return False
            if not written:
                self._admit_each(batch, free_bytes)
        return True

    def _look_up_and_measure(self, keys: Sequence[BlockKey]) -> dict[BlockKey, BlockRow]:
        """Return the entries of a few blocks, and measure the free disk space. This blocks, and is one call because a
        trip to a thread costs more than either step.
        """
        self._last_free_bytes, _ = self._dir.free_bytes()
        return self._index.few_entries(keys)

    async def _free_bytes(self, *, is_fresh: bool) -> int:
        """Return the free disk space: measured now if `is_fresh`, else the lower of the last readings taken here and by
        a commit. Later writes are counted as in flight.
        """
        if is_fresh:
            self._last_free_bytes, _ = await self._threads.write(self._dir.free_bytes)
            return self._last_free_bytes
        return min(self._last_free_bytes, self._account.disk_free_bytes)

    def settle(self, group: Sequence[PendingChange]) -> None:
        """Stop counting finished changes as in flight, and refund the reservations of failed ones. Idempotent."""
        for entry in group:
            self._release(entry, refunds=entry.has_failed)

    def _release(self, entry: PendingChange, *, refunds: bool) -> None:
        self._account.in_flight_bytes -= entry.bytes_in_flight
        entry.bytes_in_flight = 0
        change = entry.change
        if refunds and isinstance(change, PutBlocks) and change.reservation is not None:
            change.reservation.refund(entry.reservation_bytes)
            entry.reservation_bytes = 0

    async def _deduplicate(
        self,
        puts: Sequence[PutBlocks],
        offered: Mapping[BlockKey, Block],
        entries: Mapping[BlockKey, BlockRow],
        written: Sequence[Container[BlockKey]],
    ) -> None:
        """Leave in each put only the blocks that are not in a segment, in `written`, or in an earlier put of the batch.

        `written` was taken before the index gave `entries`, so a commit in between does no harm. Blocks that are already
        stored are read back and compared, because the caller may delete its own copy as soon as the put returns.
        """
        linked = {key: entry.place for key, entry in entries.items() if entry.place.is_linked}
        stored = [(entry.place, offered[key]) for key, entry in entries.items() if key not in linked]
        damaged = await self._threads.write(self._segments.damaged, stored) if stored else set()
        if damaged:
            self._log.warning("damaged blocks that have come again and are stored anew: %d", len(damaged))
        untils = {key: entry.until for key, entry in entries.items() if key not in linked and key not in damaged}
        known, minute = set(untils), self._account.cache.minute
        for put in puts:
            fresh = {block.key: block for block in put.offered if block.key not in known}
            for keys in written:
                fresh = {key: block for key, block in fresh.items() if key not in keys}
            put.blocks = list(fresh.values())
            put.linked, put.damaged = linked, damaged
            # An uncommitted change may still alter a block's `until`, so no block counts as settled then.
            put.settled = () if written else {key for key, until in untils.items() if put.until(until, minute) == until}
            known |= fresh.keys()

    def _try_admit_all(self, batch: Sequence[PendingChange], free_bytes: int) -> bool:
        """Take space for the whole batch and return True, or take none and return False."""
        for entry in batch:
            if _takes_room(entry.change) and self._take_room(entry, free_bytes) is not None:
                for taken in batch:
                    self._release(taken, refunds=True)
                return False
        return True

    def _admit_each(self, group: Sequence[PendingChange], free_bytes: int) -> None:
        """Take space for each change in turn, and fail the changes that do not fit."""
        refused: set[BlockKey] = set()
        for entry in group:
            if isinstance(entry.change, PutBlocks):
                self._take_over(entry.change, refused)
            if _takes_room(entry.change) and (error := self._take_room(entry, free_bytes)) is not None:
                entry.fail(error)
                refused |= {block.key for block in entry.change.blocks}
                entry.change.blocks = ()

    @staticmethod
    def _take_over(put: PutBlocks, refused: set[BlockKey]) -> None:
        """Add to a put the blocks that it had left to an earlier put, which was then refused."""
        own_keys = {block.key for block in put.blocks}
        taken_over = {block.key: block for block in put.offered if block.key in refused and block.key not in own_keys}
        put.blocks = [*put.blocks, *taken_over.values()]
        refused -= taken_over.keys()

    def _take_room(self, entry: PendingChange, free_bytes: int) -> StorageFullError | None:
        change = entry.change
        reservation = change.reservation if isinstance(change, PutBlocks) else None
        own_bytes = reservation.backing_bytes if reservation else 0
        record_bytes = sum(carfile.record_bytes(key, len(data)) for key, data in change.blocks)
        cost = Cost(record_bytes, change.row_count)
        if isinstance(change, CompactBlocks) or (reservation is not None and reservation.is_overdraft):
            entry.bytes_in_flight = self._account.admit_unchecked(cost)
        else:
            try:
                entry.bytes_in_flight = self._account.admit(cost, free_bytes, own_bytes)
            except StorageFullError as error:
                return error
        if reservation is not None:
            entry.reservation_bytes = reservation.use(sum(len(block.data) for block in change.blocks))
        return None


def _takes_room(change: Change) -> bool:
    return bool(change.blocks) or isinstance(change, LinkFile)
