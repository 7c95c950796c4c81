"""Carries out the engine's effects `FetchBlocks` and `CopyLinked`, which create replicas on this node.

`FetchBlocks` streams blocks from one peer, and `CopyLinked` copies linked blocks out of a user's file. Each durable
group of blocks is reported as `BlocksStored`. The engine relies on every effect ending with exactly one `FetchEnded`,
also after a failure or cancellation.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from typing import Any

from ralnode.api import (
    BadBlockError,
    Block,
    BlockKey,
    Keys,
    LocalError,
    RalnodeError,
    Reservation,
    Storage,
    StorageFullError,
    Transport,
)
from ralnode.api.limits import FETCH_TASKS_MAX, PUT_BATCH_BLOCKS
from ralnode.blocks.bandwidth import BandwidthLimit, Batches
from ralnode.blocks.guarded_transport import copy_fetcher
from ralnode.blocks.peer_streams import store_stream, with_limits
from ralnode.blocks.writer import GroupWriter, MemoryBudget, reserved
from ralnode.core.limits import COPY_RETRY_SECONDS, GROUP_BYTES
from ralnode.core.loop.inbox import Inbox
from ralnode.core.loop.tasks import Tasks
from ralnode.dag import cid
from ralnode.engine.events import BlocksGone, BlocksStored, CopyLinked, FetchBlocks, FetchEnded


@dataclass(eq=False, repr=False)
class Fetches:
    """Runs the fetches of one node as tasks. At most FETCH_TASKS_MAX run at once, however many the engine requests."""

    storage: Storage
    transport: Transport
    inbox: Inbox
    tasks: Tasks
    on_usage_changed: Callable[[], None]
    """Called whenever the disk usage has changed."""
    copy_retry_seconds: float = COPY_RETRY_SECONDS
    limit: BandwidthLimit | None = None

    def __post_init__(self) -> None:
        self._slots = asyncio.Semaphore(FETCH_TASKS_MAX)
        self._budget = MemoryBudget()
        self._running: dict[int, asyncio.Task[None]] = {}
        self._outcomes: dict[int, FetchEnded] = {}

    def begin_fetch(self, effect: FetchBlocks) -> None:
        self._begin(effect.task, self._fetch(effect))

    def begin_copy(self, effect: CopyLinked) -> None:
        self._begin(effect.task, self._copy(effect))

    def cancel(self, task: int) -> None:
        """Cancel the fetch with this number, if it is still running."""
        if task in self._running:
            self._running[task].cancel()

    def _begin(self, number: int, work: Coroutine[Any, Any, None]) -> None:
        task = self.tasks.spawn(f"fetch {number}", self._supervise(number, work))
        if task is None:
            work.close()
            return
        self._running[number] = task
        task.add_done_callback(lambda _: self._done(number, work))

    async def _supervise(self, number: int, work: Coroutine[Any, Any, None]) -> None:
        try:
            async with self._slots:
                await work
            self._outcomes[number] = FetchEnded(number)
        except (RalnodeError, OSError) as error:
            self._outcomes[number] = self._failed(number, error)

    def _done(self, number: int, work: Coroutine[Any, Any, None]) -> None:
        """Send the one `FetchEnded` of a task. As a done callback, this also runs for a task that was cancelled before
        it started.
        """
        work.close()
        del self._running[number]
        ended = self._outcomes.pop(number, FetchEnded(number, reason="cancelled"))
        self.on_usage_changed()
        if not self.inbox.offer(ended):
            self.tasks.spawn("fetch ended", self.inbox.put(ended))

    def _failed(self, number: int, error: Exception) -> FetchEnded:
        """Describe a failure for the engine. A store that has become read-only counts as full."""
        full = isinstance(error, StorageFullError) or bool(self.storage.usage().read_only_reason)
        reason = str(error) or type(error).__name__
        return FetchEnded(number, reason, peer_fault=isinstance(error, BadBlockError), full=full)

    async def _fetch(self, effect: FetchBlocks) -> None:
        def fetch(keys: Keys) -> Batches:
            return with_limits(copy_fetcher(self.transport)(effect.peer, keys))

        async with reserved(self.storage, effect.size_bytes) as reservation:
            stream = self.limit.receive(fetch, effect.keys, effect.size_bytes) if self.limit else fetch(effect.keys)
            async with self._writer(effect.task, reservation) as writer, aclosing(stream) as batches:
                await store_stream(batches, writer)

    async def _copy(self, effect: CopyLinked) -> None:
        """Copy linked blocks from a user's file, which may have changed. Pause before reporting a local failure, so
        that the engine does not retry at once.
        """
        try:
            await self._copy_blocks(effect)
        except (LocalError, OSError) as error:
            if not isinstance(error, StorageFullError):
                await asyncio.sleep(self.copy_retry_seconds)
            raise

    async def _copy_blocks(self, effect: CopyLinked) -> None:
        storage, keys, gone = self.storage, await self.storage.find(effect.keys), list[BlockKey]()
        async with reserved(storage, effect.size_bytes) as room, self._writer(effect.task, room) as writer:
            for part in _portions(keys, effect.size_bytes // max(1, len(effect.keys))):
                read = list(zip(part, await storage.get_many(part), strict=True))
                gone += [key for key, data in read if data is None]
                await writer.add([Block(key, data) for key, data in read if data is not None])
            await writer.finish()
        if gone:  # tell the engine before it asks for the same again
            await self.inbox.put(BlocksGone(cid.short_keys(gone)))

    def _writer(self, task: int, reservation: Reservation) -> GroupWriter:
        async def stored(keys: Sequence[BlockKey], size_bytes: int) -> None:
            self.on_usage_changed()
            await self.inbox.put(BlocksStored(task, cid.short_keys(keys), size_bytes))

        return GroupWriter(self.storage, reservation, stored, budget=self._budget)


def _portions(keys: Sequence[BlockKey], block_bytes: int) -> list[Sequence[BlockKey]]:
    """Split keys into portions of about one write group each."""
    count = max(1, min(PUT_BATCH_BLOCKS, GROUP_BYTES // max(1, block_bytes)))
    return [keys[at : at + count] for at in range(0, len(keys), count)]
