"""Keeps the blocks that were staged before a restart, until the mounts that need them have had time to reconnect.

A mount outlives its node, and the staged leaves of its open files exist nowhere else. The store does not know who has
staged a block, so it spares all of them for a short *grace* after a start. A mount stages its leaves again in that time.
The other blocks belong to abandoned uploads, and become ordinary cache when the grace ends.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final, Protocol, runtime_checkable

from ralnode.api import Storage, StorageError, Usage
from ralnode.api.roles.storage import overdraft_bytes_max

GRACE_SECONDS: Final = 30.0
"""The time that a mount gets to reconnect once the node listens. A mount tries at least every three seconds."""
_POLL_SECONDS: Final = 0.1


@runtime_checkable
class SparesStagedBlocks(Protocol):
    """An optional extension of `Storage`, which only the bundled store has."""

    def begin_grace(self) -> None:
        """Spare the staged blocks that the next `open` finds. A write that needs their room waits for the grace to end."""
        ...

    def spared_bytes(self) -> int:
        """Return the size of the spared blocks. `Usage.cache_bytes` includes them."""
        ...

    async def end_grace(self) -> None:
        """Turn the spared blocks into ordinary cache. Raises StorageError if an eviction that is due then fails."""
        ...


class StagingGrace:
    """Begins and ends the grace of a store. Create it before the store is opened."""

    def __init__(self, store: Storage) -> None:
        self._store = store if isinstance(store, SparesStagedBlocks) else None
        self._reclaim_count = 0
        self.is_over = False
        """Whether the mounts have had their time to reconnect."""
        if self._store is not None:
            self._store.begin_grace()

    def wanted_room_bytes(self, usage: Usage) -> int:
        """Return the extra capacity with which the spared blocks fit and their files can be committed, or 0 without any."""
        spared_bytes = self._store.spared_bytes() if self._store is not None else 0
        return spared_bytes + overdraft_bytes_max(usage) if spared_bytes else 0

    @contextmanager
    def reclaiming(self) -> Iterator[None]:
        """Prolong the grace while a mount stages its blocks again, which takes long for a large file."""
        self._reclaim_count += 1
        try:
            yield
        finally:
            self._reclaim_count -= 1

    async def run(self) -> None:
        """End the grace when its time has passed. Start this once mounts can connect."""
        await asyncio.sleep(GRACE_SECONDS)
        while self._reclaim_count:  # noqa: ASYNC110 - this happens once in a run
            await asyncio.sleep(_POLL_SECONDS)
        self.is_over = True
        if self._store is None:
            return
        with suppress(StorageError):  # the status names a failing disk, and the next write evicts again
            await self._store.end_grace()
