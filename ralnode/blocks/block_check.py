"""Reads stored blocks back from this node's disk, before a write relies on copies that were there already.

The index of a store cannot know that a block has rotted. A check makes the store notice: it then no longer holds the
block, and a push or replication brings a new copy.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final, Protocol

from ralnode.api import BlockKey, Storage
from ralnode.blocks.block_listing import states_of
from ralnode.dag import cid as cids
from ralnode.engine.blockmap.block_rows import ABSENT, States
from ralnode.util.optional import offers

_TRUSTED_SECONDS_MAX: Final = 3600.0
"""The longest time for which a newly written block is trusted without a check. The limit matters for an upload that
pauses, which it may do for a day.
"""
_READ_AT_ONCE: Final = 8


class ChecksBlocks(Protocol):
    """An optional extension of `Storage` that only the bundled store has. It is not a promised interface."""

    async def drop_damaged_blocks(self, keys: Sequence[BlockKey], trusted_seconds: float) -> None:
        """Read these blocks from the disk and hash them, except those that were written within the last
        `trusted_seconds`. The bad ones are no longer held on return. Raises StorageError.
        """
        ...


async def checked_states(storage: Storage, keys: Sequence[BlockKey], trusted_seconds: float) -> States:
    """Return how the store holds each block, with `ABSENT` for the damaged ones. Raises StorageError.

    Blocks that have arrived within the last `trusted_seconds` need not be read, since they were hashed on arrival.
    """
    is_checked = await drop_damaged(storage, keys, trusted_seconds)
    states = await states_of(storage, keys)
    held = [] if is_checked else [at for at, state in enumerate(states.tolist()) if state != ABSENT]
    for start in range(0, len(held), _READ_AT_ONCE):
        positions = held[start : start + _READ_AT_ONCE]
        for at, data in zip(positions, await storage.get_many([keys[at] for at in positions]), strict=True):
            if data is None or not await asyncio.to_thread(cids.verify, keys[at], data):
                states[at] = ABSENT
    return states


async def drop_damaged(storage: Storage, keys: Sequence[BlockKey], trusted_seconds: float = 0.0) -> bool:
    """Have the store drop those of these blocks that are damaged on its disk. Return False if it cannot check them.

    A `put` also compares a block with the stored one, but may see only the page cache.
    """
    if not offers(storage, ChecksBlocks):
        return False
    await storage.drop_damaged_blocks(keys, min(trusted_seconds, _TRUSTED_SECONDS_MAX))
    return True
