"""`RoomQueue` finds space for each group of blocks that arrives without a reservation.

It looks on this node first, where interrupted writes give way, then on peers (spill.py), and last has evictor.py make
room. A write waits for space only while blocks move (stalls.py).
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Final

from ralnode.api import Block, Held, Reservation, Storage, StorageFullError
from ralnode.api.limits import MIB
from ralnode.blocks.writer import Put
from ralnode.core.limits import ROOM_SECONDS
from ralnode.dag import cid as cids
from ralnode.engine.events import Event, RoomAwaited
from ralnode.engine.pool_view import PoolView
from ralnode.files.write.evictor import Evictor
from ralnode.files.write.local_space import HEADROOM_BYTES, LocalSpace
from ralnode.files.write.refusals import Refusals
from ralnode.files.write.room_account import RoomAccount
from ralnode.files.write.room_outlook import GROWTH_SECONDS, RoomOutlook
from ralnode.files.write.space_request import SpaceRequest
from ralnode.files.write.spill import Spill, Spiller, leaves_among
from ralnode.files.write.stalls import StallClock, needed_machines, peers_backlog_bytes

_INDEX_BYTES: Final = 256
"""The space that is reserved for each block's entry in the store's index."""
_MARGINS_BYTES: Final = (0, MIB // 4, MIB, 4 * MIB)
"""The extra space that is reserved with a group of blocks, in each successive attempt to store it."""
_WAIT_SECONDS_MAX: Final = 600.0
"""The longest that one group of blocks waits for space, even while other blocks move."""
_STALL_SECONDS: Final = 45.0
"""The time for which a write waits for space while nothing moves. It leaves time to answer within a minute."""
_KNOWN_STALL_SECONDS: Final = 5.0
"""The shorter wait that applies after another write has waited in vain for a machine that is still offline."""


@dataclass(eq=False, repr=False)
class RoomQueue:
    """Shares out the space of one node among the groups of blocks that wait for it."""

    storage: Storage
    engine: PoolView
    room: RoomAccount
    spiller: Spiller
    space: LocalSpace
    outlook: RoomOutlook
    evictor: Evictor
    refusals: Refusals
    emit: Callable[[Event], object]
    """A function that passes an event to the engine."""

    def __post_init__(self) -> None:
        self._queue: list[object] = []
        """The groups that wait for space. They are served in order of arrival, so that later groups cannot take
        all the space that is freed.
        """
        self._queue_moved = asyncio.Event()
        self._stall_clock = StallClock()
        self._offline_refusal_at = float("-inf")
        """When a write was last refused while this node needed a machine that is offline."""

    async def with_room(self, request: SpaceRequest, blocks: Sequence[Block], put: Put) -> None:
        """Reserve space for a group of blocks, waiting while it is freed, and call `put` with the reservation. Raise
        StorageFullError if there is none.

        A full store may refuse despite a reservation, because the namespace and the index grow without one. The group
        is then retried with a larger margin.

        Once the group is durable, its leaves are queued for spilling. Other groups of the same write may be waiting for
        the space that those leaves take.
        """
        leaves = leaves_among(blocks)  # `put` empties the list of blocks
        for margin_bytes in _MARGINS_BYTES:
            reservation = await self._reserve(request, blocks, margin_bytes)
            if not margin_bytes:
                self.count_blocks(request, blocks)
            request.storing_count += 1
            try:
                await put(reservation)
                request.spill.add(leaves)
                break
            except StorageFullError:
                if not blocks or margin_bytes == _MARGINS_BYTES[-1]:  # the writer empties them once they are written
                    raise
            finally:
                request.storing_count -= 1
                await asyncio.shield(reservation.release())

    def _new_blocks(self, spill: Spill, blocks: Sequence[Block]) -> dict[int, int]:
        """Return the bytes that these blocks add to the pool and to their write, by short key."""
        keys = cids.short_keys([block.key for block in blocks])
        sizes = self.room.new_sizes(keys, [len(block.data) for block in blocks], spill.copies)
        found = zip(keys.tolist(), sizes.tolist(), strict=True)
        return {key: size_bytes for key, size_bytes in found if size_bytes and key not in spill.new_sizes}

    def count_blocks(self, request: SpaceRequest, blocks: Sequence[Block]) -> None:
        """Count a group of blocks that has got its space in the totals of its write."""
        spill, new = request.spill, self._new_blocks(request.spill, blocks)
        spill.count_new(new)
        spill.left_bytes = max(0, spill.left_bytes - sum(new.values()))
        spill.unseen_bytes = max(0, spill.unseen_bytes - _stored_bytes(blocks))

    async def _reserve(self, request: SpaceRequest, blocks: Sequence[Block], margin_bytes: int) -> Reservation:
        size_bytes = _stored_bytes(blocks) + margin_bytes
        if self.space.interrupted and not await self.space.fits_here(size_bytes + HEADROOM_BYTES):
            await self.space.drop_interrupted()
        reservation = None if request.spill.is_active else await self.space.try_reserve_with_headroom(size_bytes)
        if reservation is None:
            waiting_since = time.monotonic() - request.admission_seconds
            async with self._turn(request):
                reservation = await self._wait_for_room(request, blocks, margin_bytes, waiting_since)
        request.admission_seconds = 0.0
        return reservation

    async def wait_to_reserve(self, request: SpaceRequest, size_bytes: int) -> Reservation:
        """Reserve space for new bytes that have not arrived yet, waiting while it is freed. Raise StorageFullError if
        there is none. The write can go on after that.
        """
        request.spill.left_bytes = size_bytes
        try:
            return await self._reserve(request, (), size_bytes)
        finally:
            request.spill.left_bytes = 0
            self.resume(request)

    def resume(self, request: SpaceRequest) -> None:
        """Let a write that keeps its blocks after a failure wait for room again."""
        request.is_withdrawn = False
        self.outlook.forget_room_of(request.spill)

    def withdraw(self, request: SpaceRequest) -> None:
        """Stop looking for room for a write that has failed."""
        request.is_withdrawn = True
        self._queue_moved.set()

    @asynccontextmanager
    async def _turn(self, request: SpaceRequest) -> AsyncIterator[None]:
        """Wait until the groups that came earlier have been served. A group of a failed write skips the queue, since
        others may be waiting for that write to end.
        """
        self._queue.append(ticket := object())
        try:
            while self._queue[0] is not ticket and not request.is_withdrawn:
                self._queue_moved.clear()
                await self._queue_moved.wait()
            yield
        finally:
            self._queue.remove(ticket)
            self._queue_moved.set()

    async def _wait_for_room(
        self, request: SpaceRequest, blocks: Sequence[Block], margin_bytes: int, waiting_since: float
    ) -> Reservation:
        """Reserve space for a group, by spilling to peers and evicting until the reservation succeeds. Raise
        StorageFullError once no more space can be expected.

        Both time limits count from `waiting_since`, which includes the time in the queue.
        """
        spill = request.spill
        turn_began_at = time.monotonic()
        self._stall_clock.begin(self.storage.usage())
        size_bytes = await self._bytes_to_reserve(blocks, margin_bytes)
        can_disk_empty = self.engine.content_set.trash_bytes or self.outlook.may_grow() or self.spiller.has_blocks()
        while True:
            # Offer the write's blocks to peers, and try to reserve.
            self._stall_clock.observe(self.storage.usage(), peers_backlog_bytes(self.engine), time.monotonic())
            if self.room.has_peers():
                await self.spiller.activate(spill)
                if spill.is_due() and self.outlook.can_spill(spill, spill.left_bytes):
                    await self.spiller.publish(spill)
            reservation = await self.space.try_reserve(size_bytes)
            if reservation is not None:
                return reservation
            if request.storing_count and not request.is_withdrawn:  # the store overestimates what it is still writing
                await asyncio.sleep(ROOM_SECONDS / 10)
                continue
            if await self.space.drop_interrupted():
                continue

            # Measure what the pool lacks, and decide whether the write may wait any longer.
            group_bytes = sum(self._new_blocks(spill, blocks).values()) if self.room.has_peers() else size_bytes
            turn_seconds = time.monotonic() - turn_began_at
            needed_bytes = max(group_bytes, spill.left_bytes)
            fits_pool = self.outlook.can_spill(spill, needed_bytes)
            if not can_disk_empty:
                can_disk_empty = not self.space.is_disk_full() or await self.outlook.disk_may_empty()
            stalled_seconds = time.monotonic() - max(waiting_since, self._stall_clock.moved_at)
            is_overdue = await self._is_overdue(waiting_since, stalled_seconds)
            is_disk_stuck = not can_disk_empty and turn_seconds >= 2 * ROOM_SECONDS
            may_grow = stalled_seconds < GROWTH_SECONDS and self.outlook.may_grow()
            if request.is_withdrawn or is_overdue or is_disk_stuck:
                break

            # Make room. Nothing is evicted while peers can take the blocks, or while the pool may grow.
            if fits_pool:
                await self.spiller.publish_all(
                    is_urgent=not self.engine.table.figures().has_surplus or turn_seconds > ROOM_SECONDS
                )
                self.emit(RoomAwaited(stalled_seconds))
            elif not may_grow:
                is_room_coming = await self.evictor.free_for(request, needed_bytes, self._note_eviction)
                if not is_room_coming:
                    break
            await asyncio.sleep(min(ROOM_SECONDS, (ROOM_SECONDS + turn_seconds) / 10) if fits_pool else ROOM_SECONDS)

        # Try once more before refusing, since space may have been freed while the trash was read.
        await self.storage.measure()
        reservation = await self.space.try_reserve(size_bytes)
        if reservation is not None:
            return reservation
        self._note_refused(request, is_overdue=is_overdue)
        rest_bytes = max(needed_bytes, spill.unseen_bytes)
        shortage = self.outlook.spill_shortage(spill, rest_bytes)
        if shortage is None:
            shortage = self.room.certain_shortage(request.claim, spill.new_bytes + rest_bytes)
        raise self.refusals.for_lack_of_room(
            request,
            shortage.excess_bytes or self.space.shortfall_bytes(max(size_bytes, rest_bytes)),
            self.outlook.uncommitted(spill, rest_bytes),
            is_upper_bound=rest_bytes > needed_bytes,
            fits_pool=fits_pool,
        )

    async def _bytes_to_reserve(self, blocks: Sequence[Block], margin_bytes: int) -> int:
        """Return the margin plus the space for the distinct blocks of a group that the store lacks."""
        states = await self.storage.held([block.key for block in blocks])
        # A group with a margin is being retried, and cached blocks may have been evicted since its first attempt.
        present = (Held.COPY,) if margin_bytes else (Held.COPY, Held.CACHED)
        absent = {block.key: block for block, state in zip(blocks, states, strict=True) if state not in present}
        return _stored_bytes(list(absent.values())) + margin_bytes

    def _note_refused(self, request: SpaceRequest, *, is_overdue: bool) -> None:
        """Withdraw a refused write, and record that its room will soon be free.

        If the write waited in vain for an offline machine, record the time for `_is_stall_known`.
        """
        if not request.is_withdrawn:
            request.is_withdrawn = True
            self.outlook.expect_room_of(request.spill)
        if is_overdue and needed_machines(self.engine):
            self._offline_refusal_at = time.monotonic()

    async def _is_overdue(self, waiting_since: float, stalled_seconds: float) -> bool:
        """Tell whether a group has waited too long, either in total or while no blocks moved."""
        if stalled_seconds >= _STALL_SECONDS or time.monotonic() - waiting_since >= _WAIT_SECONDS_MAX:
            return True
        return stalled_seconds >= _KNOWN_STALL_SECONDS and await self._is_stall_known()

    async def _is_stall_known(self) -> bool:
        """Tell whether a write has just waited in vain for a machine that is still offline, and no room is being freed.

        Without this, each write would take the room of the refused one, and then wait its full time in turn.
        """
        is_recent = time.monotonic() - self._offline_refusal_at < _STALL_SECONDS
        if not is_recent or not needed_machines(self.engine):
            return False
        return not (self.spiller.has_leftovers() or await self.outlook.is_freeing())

    def _note_eviction(self) -> None:
        """Begin the time of a stall anew, because nothing may be evicted for a write that is then refused."""
        self._stall_clock.moved_at = time.monotonic()


def _stored_bytes(blocks: Sequence[Block]) -> int:
    return sum(len(block.data) + _INDEX_BYTES for block in blocks)
