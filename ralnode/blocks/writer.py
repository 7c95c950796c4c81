"""Hands verified blocks to the store in groups, without waiting for the disk: while the store makes some durable, the next
are written and further ones gathered. What is bounded is content in memory, by a budget that writers may share, and how
much is not durable yet."""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Final, TypeAlias

from ralnode.api import Block, BlockKey, Reservation, Storage, StorageError
from ralnode.api.limits import MIB, PUT_BATCH_BLOCKS
from ralnode.core.limits import GROUP_BYTES, GROUP_SECONDS_MAX, GROUPS_BYTES_MAX, GROUPS_UNDER_WAY_MAX

Stored: TypeAlias = Callable[[Sequence[BlockKey], int], Awaitable[None]]
Notes: TypeAlias = Callable[[], Awaitable[Mapping[bytes, bytes | None]]]
Put: TypeAlias = Callable[[Reservation], Awaitable[None]]
_SCALE_MAX: Final = 16
"""Larger groups would hold up the event loop."""
_ROOM_BYTES_PER_SCALE: Final = 64 * MIB
"""While it commits, a store may need two pages for each block."""


class MemoryBudget:
    """Bytes that writers which share it hold in memory, gathered or not written yet."""

    def __init__(self, limit_bytes: int = GROUPS_BYTES_MAX) -> None:
        self.limit_bytes = limit_bytes
        self.held_bytes = 0

    @property
    def is_spent(self) -> bool:
        return self.held_bytes >= self.limit_bytes


@dataclass(slots=True)
class _Group:
    blocks: list[Block] = field(default_factory=list)
    size_bytes: int = 0
    then: list[Callable[[], None]] = field(default_factory=list)
    begun_at: float = field(default_factory=time.monotonic)


class GroupWriter:
    """`stored` is awaited with the keys of each group, and the bytes of its content, once it is durable. `notes` gives
    documents about what is durable already: they are saved together with the group that follows, so that they cost no
    fsync of their own, and for the last time at the end. `beside` is other work that each group waits for. `staged`: for an add, see
    `Storage.put`. `with_room` finds the room for each group and puts it, where there is not enough for all in the beginning.
    `under_way_max`: groups that are not durable yet; others wait for the disk behind them.

    Use as an async context manager: leaving it waits for the writes under way, also when cancelled, so that no block is
    stored after its source was dropped."""

    def __init__(
        self,
        storage: Storage,
        reservation: Reservation | None = None,
        stored: Stored | None = None,
        notes: Notes | None = None,
        beside: Callable[[], Awaitable[None]] | None = None,
        *,
        group_bytes: int = GROUP_BYTES,
        budget: MemoryBudget | None = None,
        staged: bool = False,
        with_room: Callable[[Sequence[Block], Put], Awaitable[None]] | None = None,
        under_way_max: int = GROUPS_UNDER_WAY_MAX,
    ) -> None:
        self._storage = storage
        self._with_room = with_room
        self._under_way_max = under_way_max
        self._staged = staged
        self._reservation = reservation
        self._stored = stored
        self._notes = notes
        self._beside = beside
        self._group_bytes = group_bytes
        self._budget = budget or MemoryBudget(2 * group_bytes)
        self._scale = 1
        """By how much the limits of a group in blocks and in time are raised."""
        self._group = _Group()
        self._running: deque[asyncio.Task[None]] = deque()
        self._unwritten_bytes = 0
        self._written = asyncio.Event()

    async def __aenter__(self) -> GroupWriter:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        self._budget.held_bytes -= self._group.size_bytes  # of a group that is given up
        await asyncio.shield(
            asyncio.gather(*self._running, return_exceptions=True)
        )  # `add` and `finish` raise the first
        if self._notes is not None:
            with suppress(StorageError):  # a lost note only means that something is read again
                await self._storage.save_state(await self._notes())

    async def add(self, blocks: Sequence[Block], then: Callable[[], None] | None = None) -> None:
        """Returns when there is room for more. `then` is called when this and all that was added before is durable. Raises
        what storing an earlier group raised."""
        for block in blocks:
            if self._is_group_full():
                await self.begin()
            self._group.blocks.append(block)
            self._group.size_bytes += len(block.data)
            self._budget.held_bytes += len(block.data)
        self._group.then += [then] if then is not None else []
        if self._is_group_full():
            await self.begin()

    async def finish(self) -> None:
        """All that was added is durable. Raises what storing raised."""
        await self.begin()
        await self._settle(0)

    def _is_group_full(self) -> bool:
        group = self._group
        is_large = group.size_bytes >= self._group_bytes or len(group.blocks) >= self._scale * PUT_BATCH_BLOCKS
        is_old = time.monotonic() - group.begun_at > self._scale * GROUP_SECONDS_MAX
        return is_large or is_old or self._budget.is_spent

    def _rescale(self, group: _Group) -> None:
        """Let groups grow while tiny blocks keep coming. Each commit rewrites an index page for every row, up to all pages."""
        if len(group.blocks) < PUT_BATCH_BLOCKS // 2 or group.size_bytes >= self._group_bytes:
            self._scale = 1
            return
        usage = self._storage.usage()
        room_bytes = min(usage.capacity_bytes - usage.used_bytes - usage.reserved_bytes, usage.disk_free_bytes)
        self._scale = max(1, min(2 * self._scale, _SCALE_MAX, room_bytes // _ROOM_BYTES_PER_SCALE))

    async def begin(self) -> None:
        """Hands over what has been gathered. While too much is in memory, waits for what came from here; others see to their
        own."""
        await self._settle(max(1, self._under_way_max // self._scale) - (self._scale == 1))
        group, self._group = self._group, _Group()
        if group.blocks or group.then:
            self._rescale(group)
            notes = await self._notes() if self._notes is not None else {}
            before = self._running[-1] if self._running else None
            self._unwritten_bytes += group.size_bytes
            self._running.append(asyncio.create_task(self._write(group, notes, before), name="store blocks"))
        while self._unwritten_bytes and self._budget.is_spent:
            self._written.clear()
            await self._written.wait()

    async def _settle(self, left_count: int) -> None:
        """Waits for the oldest until so many are under way."""
        while self._running and (len(self._running) > left_count or self._running[0].done()):
            await asyncio.shield(self._running[0])
            self._running.popleft()

    async def _write(
        self, group: _Group, notes: Mapping[bytes, bytes | None], before: asyncio.Task[None] | None
    ) -> None:
        keys, size_bytes = [block.key for block in group.blocks], group.size_bytes
        drop_content = partial(self._drop_content, group)
        saving = [self._storage.save_state(notes)] if notes else []
        putting = [self._put(group.blocks, drop_content)] if keys else []
        try:
            await await_all(*saving, *putting, *([self._beside()] if self._beside is not None else []))
        finally:
            drop_content()  # if the store has not said that it has written it, it never will
        if self._stored is not None:
            await self._stored(keys, size_bytes)
        if before is not None:
            await before
        for then in group.then:
            then()

    async def _put(self, blocks: Sequence[Block], written: Callable[[], None]) -> None:
        def put(reservation: Reservation | None) -> Awaitable[None]:
            return self._storage.put(blocks, reservation, written, staged=self._staged)

        await (put(self._reservation) if self._with_room is None else self._with_room(blocks, put))

    def _drop_content(self, group: _Group) -> None:
        """Frees the memory of content that the store no longer needs. Again is harmless."""
        size_bytes, group.size_bytes = group.size_bytes, 0
        group.blocks.clear()
        self._budget.held_bytes -= size_bytes
        self._unwritten_bytes -= size_bytes
        self._written.set()


async def await_all(*work: Awaitable[None]) -> None:
    """Waits for all, whatever happens to one of them, then raises the first failure: nothing goes on behind our back."""
    for outcome in await asyncio.gather(*work, return_exceptions=True):
        if isinstance(outcome, BaseException):
            raise outcome
