"""Carries out the engine's effects `FetchBlocks` and `CopyLinked`, which create replicas on this node.

`FetchBlocks` streams blocks from one peer, and `CopyLinked` copies linked blocks out of a user's file. Each durable
group of blocks is reported as `BlocksStored`. The engine relies on every effect ending with exactly one `FetchEnded`,
also after a failure or cancellation.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from contextlib import aclosing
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
from ralnode.blocks.writer import GroupWriter, MemoryBudget
from ralnode.core.limits import COPY_RETRY_SECONDS, GROUP_BYTES
from ralnode.core.loop.inbox import Inbox
from ralnode.core.loop.tasks import Tasks
from ralnode.dag import cid
from ralnode.engine.events import BlocksGone, BlocksStored, CopyLinked, FetchBlocks, FetchEnded


class Fetches:
    """Runs the fetches of one node as tasks. At most FETCH_TASKS_MAX run at once, however many the engine requests."""

    def __init__(
        self,
        storage: Storage,
        transport: Transport,
        inbox: Inbox,
        tasks: Tasks,
        stored: Callable[[], None],
        copy_retry_seconds: float = COPY_RETRY_SECONDS,
        *,
        limit: BandwidthLimit | None = None,
    ) -> None:
        """Create the runner. `stored` is called whenever the disk usage has changed."""
        self._storage = storage
        self._transport = transport
        self._limit = limit
        self._inbox = inbox
        self._tasks = tasks
        self._on_usage_changed = stored
        self._copy_retry_seconds = copy_retry_seconds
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
        task = self._tasks.spawn(f"fetch {number}", self._supervise(number, work))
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
        self._on_usage_changed()
        if not self._inbox.offer(ended):
            self._tasks.spawn("fetch ended", self._inbox.put(ended))

    def _failed(self, number: int, error: Exception) -> FetchEnded:
        """Describe a failure for the engine. A store that has become read-only counts as full."""
        full = isinstance(error, StorageFullError) or bool(self._storage.usage().read_only_reason)
        reason = str(error) or type(error).__name__
        return FetchEnded(number, reason, peer_fault=isinstance(error, BadBlockError), full=full)

    async def _fetch(self, effect: FetchBlocks) -> None:
        def fetch(keys: Keys) -> Batches:
            return with_limits(copy_fetcher(self._transport)(effect.peer, keys))

        reservation = await self._storage.reserve(effect.size_bytes)
        try:
            stream = self._limit.receive(fetch, effect.keys, effect.size_bytes) if self._limit else fetch(effect.keys)
            async with self._writer(effect.task, reservation) as writer, aclosing(stream) as batches:
                await store_stream(batches, writer)
        finally:
            await asyncio.shield(reservation.release())

    async def _copy(self, effect: CopyLinked) -> None:
        """Copy linked blocks from a user's file, which may have changed. Pause before reporting a local failure, so
        that the engine does not retry at once.
        """
        try:
            await self._copy_blocks(effect)
        except (LocalError, OSError) as error:
            if not isinstance(error, StorageFullError):
                await asyncio.sleep(self._copy_retry_seconds)
            raise

    async def _copy_blocks(self, effect: CopyLinked) -> None:
        storage, keys, gone = self._storage, await self._storage.find(effect.keys), list[BlockKey]()
        reservation = await storage.reserve(effect.size_bytes)
        try:
            async with self._writer(effect.task, reservation) as writer:
                for part in _portions(keys, effect.size_bytes // max(1, len(effect.keys))):
                    data = await storage.get_many(part)
                    gone += [key for key, each in zip(part, data, strict=True) if each is None]
                    await writer.add(
                        [Block(key, each) for key, each in zip(part, data, strict=True) if each is not None]
                    )
                await writer.finish()
        finally:
            await asyncio.shield(reservation.release())
        if gone:  # tell the engine before it asks for the same again
            await self._inbox.put(BlocksGone(cid.short_keys(gone)))

    def _writer(self, task: int, reservation: Reservation) -> GroupWriter:
        async def stored(keys: Sequence[BlockKey], size_bytes: int) -> None:
            self._on_usage_changed()
            await self._inbox.put(BlocksStored(task, cid.short_keys(keys), size_bytes))

        return GroupWriter(self._storage, reservation, stored, budget=self._budget)


def _portions(keys: Sequence[BlockKey], block_bytes: int) -> list[Sequence[BlockKey]]:
    """Split keys into portions of about one write group each."""
    count = max(1, min(PUT_BATCH_BLOCKS, GROUP_BYTES // max(1, block_bytes)))
    return [keys[at : at + count] for at in range(0, len(keys), count)]
