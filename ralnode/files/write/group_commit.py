"""Commits concurrent files of one block together, with one write to the store and one change of the namespace.

Programs that copy many small files through a gateway would otherwise pay these two commits for each file.
`WritePath.write_block` tries this path first, and falls back to a full transaction.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final, NamedTuple, TypeVar

import numpy as np

from ralnode.api import BadNameError, Block, ChangedError, Keys, OccupiedError, RalnodeError, Storage
from ralnode.api.policy import QuotaError
from ralnode.blocks.gc_guard import GcGuard
from ralnode.dag import cid as cids
from ralnode.engine.blockmap.block_lists import Leaves
from ralnode.engine.blockmap.block_rows import COPY
from ralnode.engine.events import Listed
from ralnode.namespace.service.database import NamespaceDb, resolve_all
from ralnode.namespace.write.batch import WriteBatch

T = TypeVar("T")
_GROUP_FILES_MAX: Final = 64
"""The most files in a group. They total less than 64 MiB, which the store accepts at once. Their content is in memory
anyway, since each has a waiting request.
"""
_WAIT_SECONDS_MAX: Final = 0.005
"""The longest that a group waits for the next files of the clients that were just answered."""


class NeedsTransactionError(RalnodeError):
    """A file cannot be committed in a group, because its path has `sync` or its replicas need admission."""


class _File(NamedTuple):
    block: Block
    name: Callable[[WriteBatch], Any]
    done: asyncio.Future[Any]


class GroupCommit:
    """The queue of small files of one node. The node cannot work without the task that calls `run`."""

    def __init__(self, storage: Storage, guard: GcGuard, namespace_db: NamespaceDb) -> None:
        self._storage = storage
        self._guard = guard
        self._namespace_db = namespace_db
        self._waiting: list[_File] = []
        self._wanted_count = 1
        self._enough = asyncio.Event()

    def put(self, block: Block, name: Callable[[WriteBatch], T]) -> asyncio.Future[T]:
        """Store a block and apply `name`, the change that writes its row. The future is done when both are durable.

        `name` may raise BadNameError, ChangedError, OccupiedError, QuotaError or NeedsTransactionError before it
        changes anything. That fails only this file, whose block stays stored. Any other error fails the whole group.
        """
        done: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        self._waiting.append(_File(block, name, done))
        if len(self._waiting) >= self._wanted_count:
            self._enough.set()
        return done

    async def run(self) -> None:
        """Commit groups until cancelled.

        A program that copies a folder sends its next file as soon as it is answered. So the next group waits for as
        many files as the last one had, but no longer than that group took. A single client never waits.
        """
        while True:
            await self._wait_for(1)
            group = [file for file in self._waiting[:_GROUP_FILES_MAX] if not file.done.cancelled()]
            del self._waiting[:_GROUP_FILES_MAX]
            count, begun = len(group), time.monotonic()
            if group:
                await self._answer(group)
            del group  # it may hold megabytes
            seconds = min(time.monotonic() - begun, _WAIT_SECONDS_MAX)
            timer = asyncio.get_running_loop().call_later(seconds, self._enough.set)
            await self._wait_for(min(len(self._waiting) + count, _GROUP_FILES_MAX))
            timer.cancel()

    async def _wait_for(self, count: int) -> None:
        if len(self._waiting) < count:
            self._wanted_count = count
            self._enough.clear()
            await self._enough.wait()

    async def _answer(self, group: Sequence[_File]) -> None:
        try:
            results = await self._write(group)
        except Exception as error:
            results = [error for _ in group]
        resolve_all([file.done for file in group], results)

    async def _write(self, group: Sequence[_File]) -> list[Any]:
        blocks = [file.block for file in group]
        keys = cids.short_keys([block.key for block in blocks])
        ascending = np.sort(keys)
        async with self._guard.protecting(ascending):
            await self._storage.put(blocks)
            change = partial(_name_all, [file.name for file in group])
            return await self._namespace_db.change(change, _listed(blocks, keys))


def _name_all(names: Sequence[Callable[[WriteBatch], Any]], batch: WriteBatch) -> list[Any]:
    results: list[Any] = []
    for name in names:
        try:
            results.append(name(batch))
        except (BadNameError, ChangedError, OccupiedError, QuotaError, NeedsTransactionError) as error:
            results.append(error)
    return results


def _listed(blocks: Sequence[Block], keys: Keys) -> list[Listed]:
    sizes = np.array([len(block.data) or 1 for block in blocks], np.uint32)
    held = np.array([COPY] * len(blocks), np.uint8)
    return [
        Listed(block.key, Leaves(keys[at : at + 1], sizes[at : at + 1]), held[at : at + 1])
        for at, block in enumerate(blocks)
    ]
