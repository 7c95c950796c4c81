"""Writes verified blocks to the store in groups, without waiting for the disk after each group.

While the store makes one group durable, the next groups are written and gathered. Two limits apply: a `MemoryBudget`
for the content in memory, which writers may share, and the number of groups that are not durable yet. Replication
(fetch.py) and write transactions both use `GroupWriter`.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import KW_ONLY, dataclass, field
from functools import partial
from typing import Final, TypeAlias

from ralnode.api import Block, BlockKey, Reservation, Storage, StorageError
from ralnode.api.limits import MIB, PUT_BATCH_BLOCKS
from ralnode.core.limits import GROUP_BYTES, GROUP_SECONDS_MAX, GROUPS_BYTES_MAX, GROUPS_UNDER_WAY_MAX

Stored: TypeAlias = Callable[[Sequence[BlockKey], int], Awaitable[None]]
Documents: TypeAlias = Callable[[], Awaitable[Mapping[bytes, bytes | None]]]
Put: TypeAlias = Callable[[Reservation | None], Awaitable[None]]
_SCALE_MAX: Final = 16
"""The largest factor by which groups of tiny blocks grow. Larger groups would block the event loop."""
_ROOM_BYTES_PER_SCALE: Final = 64 * MIB
"""The free space that each unit of that factor requires. During a commit, a store may need two pages for each block."""


class MemoryBudget:
    """Counts the bytes that the writers sharing it hold in memory, from when a block is added until it is written."""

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


@dataclass(eq=False, repr=False)
class GroupWriter:
    """Gathers blocks into groups, and stores several groups concurrently.

    Use it as an async context manager. The exit waits for the running writes, also after a cancellation, so that no
    block is stored after its source was dropped.
    """

    storage: Storage
    reservation: Reservation | None = None
    stored: Stored | None = None
    """Awaited with the keys and the size of each group, once the group is durable."""
    documents: Documents | None = None
    """A function that returns state documents about blocks that are durable already. They are saved with the next
    group, so that they need no fsync of their own, and once more at the end.
    """
    alongside: Callable[[], Awaitable[None]] | None = None
    """Other work that runs with each group, and that the group waits for."""
    _: KW_ONLY
    group_bytes: int = GROUP_BYTES
    budget: MemoryBudget | None = None
    """The limit on the content in memory. The default is two groups."""
    staged: bool = False
    """Whether to store the blocks as staged blocks of an unfinished write; see `Storage.put`."""
    with_room: Callable[[Sequence[Block], Put], Awaitable[None]] | None = None
    """Finds space for each group and then stores it. It is for writes without a reservation for all blocks."""
    under_way_max: int = GROUPS_UNDER_WAY_MAX
    """The most groups that are not durable yet, since other writers queue behind them for the disk."""

    def __post_init__(self) -> None:
        self._budget = self.budget or MemoryBudget(2 * self.group_bytes)
        self._scale = 1
        """The factor by which a group's limits on blocks and time are currently raised."""
        self._group = _Group()
        self._running: deque[asyncio.Task[None]] = deque()
        self._unwritten_bytes = 0
        self._written = asyncio.Event()

    async def __aenter__(self) -> GroupWriter:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Wait for the groups that are being stored, and give up the blocks that have not been handed to the store."""
        self._budget.held_bytes -= self._group.size_bytes  # of a group that is given up
        # `add` and `finish` raise the first failure.
        await asyncio.shield(asyncio.gather(*self._running, return_exceptions=True))
        if self.documents is not None:
            with suppress(StorageError):  # a lost document only means that something is read again
                await self.storage.save_state(await self.documents())

    async def add(self, blocks: Sequence[Block], then: Callable[[], None] | None = None) -> None:
        """Add blocks, and return when there is room for more. `then` is called once they and all earlier blocks are
        durable. Raise the error of an earlier group that has failed.
        """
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
        """Wait until all added blocks are durable. Raise the error of the first group that has failed."""
        await self.begin()
        await self._settle(0)

    async def wait_for_begun(self) -> None:
        """Wait until the groups that have begun are durable, and raise if one has failed. This may overlap other calls."""
        if self._running:
            await asyncio.shield(self._running[-1])  # each group waits for the one before

    def _is_group_full(self) -> bool:
        group = self._group
        is_large = group.size_bytes >= self.group_bytes or len(group.blocks) >= self._scale * PUT_BATCH_BLOCKS
        is_old = time.monotonic() - group.begun_at > self._scale * GROUP_SECONDS_MAX
        return is_large or is_old or self._budget.is_spent

    def _rescale(self, group: _Group) -> None:
        """Let groups grow while tiny blocks keep coming. Each commit rewrites an index page for every row, up to all pages."""
        if len(group.blocks) < PUT_BATCH_BLOCKS // 2 or group.size_bytes >= self.group_bytes:
            self._scale = 1
            return
        usage = self.storage.usage()
        room_bytes = min(usage.capacity_bytes - usage.used_bytes - usage.reserved_bytes, usage.disk_free_bytes)
        self._scale = max(1, min(2 * self._scale, _SCALE_MAX, room_bytes // _ROOM_BYTES_PER_SCALE))

    async def begin(self) -> None:
        """Start storing the gathered group. While the budget is spent, wait until this writer's own blocks are written,
        but not for those of other writers.
        """
        await self._settle(max(1, self.under_way_max // self._scale) - (self._scale == 1))
        group, self._group = self._group, _Group()
        if group.blocks or group.then:
            self._rescale(group)
            documents = await self.documents() if self.documents is not None else {}
            previous = self._running[-1] if self._running else None
            self._unwritten_bytes += group.size_bytes
            self._running.append(asyncio.create_task(self._write(group, documents, previous), name="store blocks"))
        while self._unwritten_bytes and self._budget.is_spent:
            self._written.clear()
            await self._written.wait()

    async def _settle(self, left_count: int) -> None:
        """Wait for the oldest groups until at most `left_count` are running."""
        while self._running and (len(self._running) > left_count or self._running[0].done()):
            await asyncio.shield(self._running[0])
            self._running.popleft()

    async def _write(
        self, group: _Group, documents: Mapping[bytes, bytes | None], previous: asyncio.Task[None] | None
    ) -> None:
        keys, size_bytes = [block.key for block in group.blocks], group.size_bytes
        drop_content = partial(self._drop_content, group)
        saving = [self.storage.save_state(documents)] if documents else []
        putting = [self._put(group.blocks, drop_content)] if keys else []
        try:
            await await_all(*saving, *putting, *([self.alongside()] if self.alongside is not None else []))
        finally:
            drop_content()  # in case the store failed before it reported the write
        if self.stored is not None:
            await self.stored(keys, size_bytes)
        if previous is not None:
            await previous
        for then in group.then:
            then()

    async def _put(self, blocks: Sequence[Block], written: Callable[[], None]) -> None:
        def put(reservation: Reservation | None) -> Awaitable[None]:
            return self.storage.put(blocks, reservation, written, staged=self.staged)

        await (put(self.reservation) if self.with_room is None else self.with_room(blocks, put))

    def _drop_content(self, group: _Group) -> None:
        """Free the memory of a group that the store no longer needs. Idempotent."""
        size_bytes, group.size_bytes = group.size_bytes, 0
        group.blocks.clear()
        self._budget.held_bytes -= size_bytes
        self._unwritten_bytes -= size_bytes
        self._written.set()


async def await_all(*work: Awaitable[None]) -> None:
    """Wait for all the work even if some of it fails, so that nothing keeps running unobserved. Then raise the first
    failure.
    """
    if len(work) <= 1:  # a task would only cost time
        for only in work:
            await only
        return
    for outcome in await asyncio.gather(*work, return_exceptions=True):
        if isinstance(outcome, BaseException):
            raise outcome


@asynccontextmanager
async def reserved(storage: Storage, size_bytes: int) -> AsyncIterator[Reservation]:
    """Reserve space in the store, and release the unused rest on exit, also after a cancellation."""
    reservation = await storage.reserve(size_bytes)
    try:
        yield reservation
    finally:
        await asyncio.shield(reservation.release())
