"""Updates the engine's block table after the store has restored quarantined blocks or rebuilt its index.

The store reports these recoveries through callbacks. `Recoveries` then asks the store how it holds the blocks, and
sends the differences to the engine as events.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

import numpy as np

from ralnode.api import BlockKey, Keys, Storage
from ralnode.blocks.block_listing import states_of
from ralnode.blocks.disk_retry import retry_while_disk_fails
from ralnode.blocks.list_cache import RANGE_BLOCKS
from ralnode.core.clock import clock
from ralnode.core.limits import LOST_SECONDS
from ralnode.core.loop.inbox import Inbox
from ralnode.dag import cid
from ralnode.engine.blockmap.block_rows import ABSENT, COPY
from ralnode.engine.blockmap.block_table import BlockTable
from ralnode.engine.blockmap.key_sets import distinct, key_ranges, within
from ralnode.engine.events import BlocksGone, BlocksRecovered
from ralnode.engine.pool_view import PoolView


class Recoveries:
    """Collects the store's recoveries. Give `note_blocks` and `note_rebuild` to a `RecoveringStorage`, which may call
    them before `run` has begun.
    """

    def __init__(self) -> None:
        self._keys: list[BlockKey] = []
        self._is_rebuilt = False
        self._has_work = asyncio.Event()

    def note_blocks(self, keys: Sequence[BlockKey]) -> None:
        self._keys += keys
        self._has_work.set()

    def note_rebuild(self) -> None:
        self._is_rebuilt = True
        self._has_work.set()

    async def run(
        self, storage: Storage, table: BlockTable, inbox: Inbox, listed: Callable[[], Awaitable[None]]
    ) -> None:
        """Report recoveries to the engine until cancelled. `listed` waits for the running listings, whose older results
        must reach the engine first.
        """
        while True:
            await self._has_work.wait()
            self._has_work.clear()
            keys, is_rebuilt, self._keys, self._is_rebuilt = self._keys, self._is_rebuilt, [], False
            await asyncio.sleep(2 * LOST_SECONDS if keys else 0)  # the engine must hear of the loss first
            await listed()
            for start in range(0, len(keys), RANGE_BLOCKS):
                some = keys[start : start + RANGE_BLOCKS]
                await retry_while_disk_fails(storage, partial(_emit_held, storage, inbox, some))
            if is_rebuilt:
                await retry_while_disk_fails(storage, partial(_compare_all, storage, table, inbox))


def missed_blocks(engine: PoolView, keys: Sequence[BlockKey]) -> list[BlockKey]:
    """Return the absent blocks among `keys` that the plan assigns to this node. While any file is unreadable, return
    all of them, since it may need any.
    """
    if len(engine.damage(clock())):
        return list(keys)
    short = cid.short_keys(keys)
    rows, _ = engine.table.lookup(distinct(short))
    return [key for key, is_missed in zip(keys, within(short, rows.keys[rows.are_missing]), strict=True) if is_missed]


async def _emit_held(storage: Storage, inbox: Inbox, keys: Sequence[BlockKey]) -> None:
    held = await states_of(storage, keys)
    await inbox.put(BlocksRecovered(cid.short_keys(keys)[held != ABSENT], held[held != ABSENT]))


async def _compare_all(storage: Storage, table: BlockTable, inbox: Inbox) -> None:
    """Compare the block table with a rebuilt index. Report the blocks that the index lacks, and the blocks in it that
    the table does not have as replicas.
    """
    for keys, _ in table.keys_where(lambda rows: np.ones(len(rows), bool)):
        before = table.held_of(keys)
        found = await storage.find(keys)
        await _emit_gone(inbox, keys[before != ABSENT], found)
        are_new = within(cid.short_keys(found), keys[before != COPY])
        if new := [key for key, is_new in zip(found, are_new, strict=True) if is_new]:
            await _emit_held(storage, inbox, new)
    for first, last in key_ranges(len(table), RANGE_BLOCKS):
        interior = distinct(table.interior_between(first, last).keys)
        await _emit_gone(inbox, interior, await storage.find(interior))


async def _emit_gone(inbox: Inbox, expected: Keys, found: Sequence[BlockKey]) -> None:
    if len(gone := np.setdiff1d(expected, cid.short_keys(found))):
        await inbox.put(BlocksGone(gone))
