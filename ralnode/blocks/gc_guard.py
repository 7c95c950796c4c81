"""`GcGuard`: keeps blocks that are being committed from being deleted or let go of, though no file has them yet."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager

import numpy as np

from ralnode.api import Keys
from ralnode.engine.blockmap.key_sets import Flags, overlap, within


class RemovalWatch:
    """Remembers all that was relied on since it began, also what is over by now."""

    def __init__(self, keys: list[Keys], watches: list[list[Keys]]) -> None:
        self._keys = keys
        self._watches = watches

    def free(self, keys: Keys) -> Flags:
        """Tell which of these blocks nothing has relied on since the watch began. Ask right before they go."""
        return _not_in(keys, self._keys)

    def end(self) -> None:
        self._watches[:] = [each for each in self._watches if each is not self._keys]


class GcGuard:
    """One per node; only the event loop touches it."""

    def __init__(self) -> None:
        self._keys: list[Keys] = []
        self._watches: list[list[Keys]] = []
        self._removals: dict[asyncio.Event, Keys] = {}

    @asynccontextmanager
    async def protecting(self, keys: Keys) -> AsyncIterator[None]:
        """Bar new removals of these blocks, and enter once those under way have ended. `keys` ascending."""
        with self.relying_on(keys):
            await self.wait_for_removals(keys)
            yield

    @contextmanager
    def relying_on(self, keys: Keys) -> Iterator[None]:
        """Bar new removals of blocks, from before they are made copies until the engine knows their file. `keys` ascending."""
        self._keys.append(keys)
        for watch in self._watches:
            watch.append(keys)
        try:
            yield
        finally:
            self._keys = [each for each in self._keys if each is not keys]

    @contextmanager
    def removing(self, keys: Keys) -> Iterator[None]:
        """Mark blocks as being deleted or released by the store."""
        ended = asyncio.Event()
        self._removals[ended] = np.sort(keys)
        try:
            yield
        finally:
            del self._removals[ended]
            ended.set()

    async def wait_for_removals(self, keys: Keys) -> None:
        """Wait until none of these blocks is being removed: till then the store may still claim it. `keys` ascending."""
        for ended, removed in list(self._removals.items()):
            if overlap(keys, removed):
                await ended.wait()

    def free(self, keys: Keys) -> Flags:
        """Tell which of these blocks nothing relies on. Ask right before they are deleted."""
        return _not_in(keys, self._keys)

    def watch(self) -> RemovalWatch:
        """Begin recording which blocks are relied on, for a removal that is decided now and carried out later."""
        watch = list(self._keys)
        self._watches.append(watch)
        return RemovalWatch(watch, self._watches)


def _not_in(keys: Keys, those: list[Keys]) -> Flags:
    free = np.ones(len(keys), bool)
    for each in those:
        free &= ~within(keys, each)
    return free
