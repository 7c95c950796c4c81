"""`Leases` protects pushed blocks from garbage collection until their names arrive, and cleans up if no names do.

Leases are kept only in memory. After a crash, the scan for unreferenced replicas cleans up instead.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from typing import Final, TypeAlias

import numpy as np

from ralnode.api import Held, Keys, NodeId, RalnodeError, Storage, UnavailableError
from ralnode.blocks.gc_guard import GcGuard
from ralnode.dag import cid as cids
from ralnode.engine.blockmap.block_rows import ABSENT
from ralnode.engine.blockmap.key_sets import NO_KEYS, distinct, union, within
from ralnode.engine.events import BlocksPushed, Event
from ralnode.engine.pool_view import PoolView

LeaseId: TypeAlias = tuple[NodeId, bytes]
LEASE_SECONDS: Final = 120.0
"""The time after its last use at which a lease expires, because its writer has probably died."""
SWEEP_SECONDS: Final = 5.0
"""The time for which blocks without a lease are left alone. Their names may still come by an ordinary pull."""
_LEASES_MAX: Final = 1024
"""The most leases at once. Every removal of blocks is checked against each."""


@dataclass(slots=True)
class _Lease:
    keys: Keys = field(default_factory=lambda: NO_KEYS)
    protection: ExitStack = field(default_factory=ExitStack)
    expires_at: float = 0.0


@dataclass(eq=False, slots=True)
class _Preload:
    keys: Keys
    is_being_stored: bool = True
    erased: Keys = field(default_factory=lambda: NO_KEYS)
    """The blocks among `keys` whose content a user has erased meanwhile."""


@dataclass(eq=False, repr=False)
class Leases:
    """The leases of one node. The node must keep `run` running."""

    storage: Storage
    guard: GcGuard
    engine: PoolView
    emit: Callable[[Event], None]
    discard: Callable[[Keys], Awaitable[None]]
    """A function that turns the blocks which no file needs into cache, and ends the staging of the others."""
    delete_cached: Callable[[Keys, Callable[[Keys], Keys]], Awaitable[None]]
    """Deletes cached blocks; see `Inventory.delete_cached`."""

    def __post_init__(self) -> None:
        self._leases: dict[LeaseId, _Lease] = {}
        self._ended: list[Keys] = []
        """The blocks of the leases that have ended since the last sweep."""
        self._preloads: set[_Preload] = set()
        """The preloads that no sweep has finished with yet."""
        self._has_work = asyncio.Event()

    def __contains__(self, lease_id: LeaseId) -> bool:
        return lease_id in self._leases

    def __len__(self) -> int:
        return len(self._leases)

    async def protect(self, lease_id: LeaseId, keys: Keys) -> None:
        """Add blocks to a lease, which begins if it is new. Call this before storing them. `keys` must be ascending."""
        if lease_id not in self._leases and len(self._leases) >= _LEASES_MAX:
            raise UnavailableError("too many writes are being pushed to this node")
        lease = self._leases.setdefault(lease_id, _Lease())
        earlier, lease.protection = lease.protection, ExitStack()
        lease.keys = union(lease.keys, keys) if len(lease.keys) else keys
        lease.expires_at = time.monotonic() + LEASE_SECONDS
        lease.protection.enter_context(self.guard.relying_on(lease.keys))
        earlier.close()
        self._has_work.set()
        await self.guard.wait_for_removals(keys)

    def note_stored(self, lease_id: LeaseId, keys: Keys) -> None:
        """Note that these blocks of a lease are now replicas. Tell the engine of those in known files."""
        if lease_id not in self._leases:  # it has ended while the disk was busy
            self._sweep_later(keys)
        elif (known := self.engine.table.has(keys)).any():
            self.emit(BlocksPushed(keys[known]))

    @contextmanager
    def preloading(self, keys: Keys) -> Iterator[None]:
        """Enclose the staging of preloaded blocks, so that they soon become ordinary cache."""
        preload = _Preload(keys)
        self._preloads.add(preload)
        try:
            yield
        finally:
            preload.is_being_stored = False
            self._has_work.set()

    def note_erased(self, keys: Keys) -> None:
        """Let the sweep delete the preloaded blocks among these. The store does not delete a block while it is staged."""
        if not self._preloads:
            return
        erased = distinct(keys)
        for preload in self._preloads:
            are_erased = within(preload.keys, erased)
            if are_erased.any():
                preload.erased = union(preload.erased, preload.keys[are_erased])

    def end(self, lease_id: LeaseId) -> bool:
        """End a lease, and return whether it existed."""
        if (lease := self._leases.pop(lease_id, None)) is not None:
            lease.protection.close()
            self._sweep_later(lease.keys)
        return lease is not None

    def _sweep_later(self, keys: Keys) -> None:
        self._ended.append(keys)
        self._has_work.set()

    async def run(self) -> None:
        """Expire leases, and clean up after them and after preloads, until cancelled."""
        while True:
            await self._has_work.wait()
            ended, self._ended = self._ended, []
            preloads = [preload for preload in self._preloads if not preload.is_being_stored]
            await asyncio.sleep(SWEEP_SECONDS)
            for lease_id in [each for each, lease in self._leases.items() if lease.expires_at < time.monotonic()]:
                self.end(lease_id)
            with suppress(RalnodeError):  # after a disk error, the leftover blocks expire within a day
                await self._sweep(union(NO_KEYS, *ended), preloads)
            self._preloads.difference_update(preloads)
            if not (self._leases or self._ended or self._preloads):
                self._has_work.clear()

    async def _sweep(self, ended: Keys, preloads: list[_Preload]) -> None:
        table = self.engine.table
        staged = [preload.keys for preload in preloads]
        await self.discard(union(table.unused_among(ended), *staged))
        for preload in preloads:
            if len(preload.erased):
                await self.delete_cached(preload.erased, table.unused_among)
        # A file that came by a pull may have been listed just before its pushed blocks were stored.
        if len(unnoticed := ended[table.has(ended) & (table.held_of(ended) == ABSENT)]):
            async with self.guard.protecting(unnoticed):
                found = await self.storage.find(unnoticed)
                held = await self.storage.held(found)
                copies = [key for key, how in zip(found, held, strict=True) if how is Held.COPY]
                self.emit(BlocksPushed(np.unique(cids.short_keys(copies))))
