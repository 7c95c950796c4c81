"""The disk of a simulated node: a synchronous block store in memory that survives the node's crashes.

Its tiny blocks count at their nominal size (see contents.py). Like the real store, it refuses writes when it is over
quota, full or read-only, and verifies blocks when they are read. It also holds the node's saved state and its
namespace.
"""

from __future__ import annotations

import weakref
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from ralnode.api import Block, BlockKey, Held, StorageError, StorageFullError, Usage
from ralnode.api.roles.storage import overdraft_bytes_max
from ralnode.dag import cid
from ralnode.namespace.model.table import MEMORY, Table

DISK_BYTES: Final = 1 << 50


class State(NamedTuple):
    """A backup of a disk's state documents and namespace, without its blocks."""

    documents: Mapping[bytes, bytes]
    table: Table


class SimulatedDisk:
    """One node's blocks, links, state documents and namespace table. `size_of` gives a block's nominal size."""

    def __init__(self, capacity_bytes: int, size_of: Callable[[BlockKey], int]) -> None:
        self.capacity_bytes = capacity_bytes
        self.used_bytes_max = capacity_bytes
        """The usage that invariant S3 allows. It exceeds the capacity only after the capacity was lowered, and by
        the overdraft.
        """
        self._overdraft_base_bytes: int | None = None
        self.used_bytes = 0
        self.reserved_bytes = 0
        self.withheld_bytes = 0
        """The part of the capacity that the store keeps from puts, although its usage shows that part as free."""
        self.foreign_bytes = 0
        """The bytes that other programs have put on the same disk."""
        self.read_only_reason = ""
        self.documents: dict[bytes, bytes] = {}
        self.table = _memory_table()
        self._size_of = size_of
        self._blocks: dict[BlockKey, bytes] = {}
        self._cached: dict[BlockKey, None] = {}
        """The keys of the cached blocks, oldest first."""
        self._links: dict[BlockKey, bytes] = {}
        self._rotten: set[BlockKey] = set()

    # --- quota ------------------------------------------------------------------------------------------------------

    def usage(self) -> Usage:
        return Usage(
            capacity_bytes=self.capacity_bytes,
            used_bytes=self.used_bytes,
            reserved_bytes=self.reserved_bytes,
            cache_bytes=self.cache_bytes,
            room_bytes=self.capacity_bytes - self.withheld_bytes,
            block_count=len(self._blocks),
            disk_free_bytes=self._disk_free_bytes,
            disk_total_bytes=DISK_BYTES,
            read_only_reason=self.read_only_reason,
        )

    @property
    def cache_bytes(self) -> int:
        return sum(map(self._size_of, self._cached))

    @property
    def _disk_free_bytes(self) -> int:
        return max(0, DISK_BYTES - self.foreign_bytes - self.used_bytes)

    def reserve(self, size_bytes: int) -> None:
        """Reserve bytes, evicting cache as needed. Raises StorageFullError if that is not enough."""
        self._check_writable()
        while size_bytes > self._free_bytes and self._cached:
            self.delete([next(iter(self._cached))])
        if size_bytes > self._free_bytes:
            raise StorageFullError(
                f"{size_bytes} B do not fit into the {self._free_bytes} B that are free. Nothing was stored."
            )
        self.reserved_bytes += size_bytes

    @property
    def _free_bytes(self) -> int:
        left_bytes = self.capacity_bytes - self.withheld_bytes - self.used_bytes
        return min(left_bytes, self._disk_free_bytes) - self.reserved_bytes

    def unreserve(self, size_bytes: int) -> None:
        self.reserved_bytes -= size_bytes

    def set_capacity(self, capacity_bytes: int) -> None:
        """Set the capacity and evict cache to meet it. Replicas stay, even if they exceed it."""
        self.capacity_bytes = capacity_bytes
        while self._cached and self.used_bytes + self.reserved_bytes > capacity_bytes:
            self.delete([next(iter(self._cached))])
        self.used_bytes_max = max(capacity_bytes, self.used_bytes + self.reserved_bytes)

    def _check_writable(self) -> None:
        if self.read_only_reason:
            raise StorageError(f"the store is read-only: {self.read_only_reason}")

    # --- blocks -----------------------------------------------------------------------------------------------------

    def put(self, blocks: Iterable[Block], reserved_bytes: int = 0) -> int:
        """Store verified blocks as replicas, and return how much of the caller's `reserved_bytes` that used.

        Raises StorageError or StorageFullError without storing any of them.
        """
        self._check_writable()
        offered = {block.key: block.data for block in blocks}
        fresh = {key: data for key, data in offered.items() if key not in self._blocks}
        size_bytes = sum(map(self._size_of, fresh))
        used_of_reserve = min(size_bytes, reserved_bytes)
        self.reserved_bytes -= used_of_reserve
        kept = [key for key in offered if key in self._cached]
        for key in kept:  # blocks of this put must not be evicted to make space for its other blocks
            del self._cached[key]
        try:
            self.reserve(size_bytes)
        except StorageFullError:
            self.reserved_bytes += used_of_reserve
            self._cached.update(dict.fromkeys(kept))
            raise
        self.reserved_bytes -= size_bytes
        if fresh:
            self._overdraft_base_bytes = None
        self._add(fresh)
        return used_of_reserve

    def put_interior(self, blocks: Sequence[Block]) -> None:
        """Store interior nodes as `put` does, and beyond the capacity if needed, as an `OverdraftStorage` does."""
        try:
            self.put(blocks)
        except StorageFullError:
            fresh = {block.key: block.data for block in blocks if block.key not in self._blocks}
            base_bytes = self._overdraft_base_bytes
            self._overdraft_base_bytes = self.used_bytes if base_bytes is None else min(base_bytes, self.used_bytes)
            drawn_bytes = self.used_bytes - self._overdraft_base_bytes + sum(map(self._size_of, fresh))
            if drawn_bytes > overdraft_bytes_max(self.usage()):
                raise
            self._add(fresh)
            self.keep([block.key for block in blocks])
            self.used_bytes_max = max(self.used_bytes_max, self.used_bytes + self.reserved_bytes)

    def _add(self, fresh: Mapping[BlockKey, bytes]) -> None:
        self.used_bytes += sum(map(self._size_of, fresh))
        self._blocks.update(fresh)
        for key in fresh:
            self._links.pop(key, None)

    def keep(self, keys: Iterable[BlockKey]) -> list[BlockKey]:
        """Turn cached blocks into replicas, and return the keys that are not stored here."""
        gone = [key for key in keys if key not in self._blocks]
        for key in keys:
            self._cached.pop(key, None)
        return gone

    def release(self, keys: Iterable[BlockKey]) -> None:
        """Turn replicas into cached blocks."""
        self._cached.update(dict.fromkeys(key for key in keys if key in self._blocks))
        self.set_capacity(self.capacity_bytes)

    def link(self, blocks: Iterable[Block]) -> None:
        for block in blocks:
            if block.key not in self._blocks:
                self._links[block.key] = block.data

    def delete(self, keys: Iterable[BlockKey]) -> None:
        for key in keys:
            self._rotten.discard(key)
            self._cached.pop(key, None)
            if self._blocks.pop(key, None) is not None:
                self.used_bytes -= self._size_of(key)
            self._links.pop(key, None)
        self.used_bytes_max = max(self.capacity_bytes, min(self.used_bytes_max, self.used_bytes + self.reserved_bytes))

    def held(self, key: BlockKey) -> Held:
        if key in self._blocks:
            return Held.CACHED if key in self._cached else Held.COPY
        return Held.LINKED if key in self._links else Held.NO

    def has_all(self, keys: Sequence[BlockKey]) -> bool:
        return all(key in self._blocks for key in keys)

    def read(self, key: BlockKey) -> bytes | None:
        """Return a block's verified bytes, or None. A corrupt block is deleted."""
        data = self._blocks.get(key, self._links.get(key))
        if data is not None and not cid.verify(key, data):
            self.delete([key])
            return None
        return data

    def peek(self, key: BlockKey) -> bytes | None:
        """Return a block's bytes without verifying them."""
        return self._blocks.get(key)

    def is_rotten(self, key: BlockKey) -> bool:
        return key in self._rotten

    def copies(self) -> Sequence[BlockKey]:
        """Return the keys of all replicas."""
        return [key for key in self._blocks if key not in self._cached]

    def stored(self) -> Sequence[BlockKey]:
        """Return the keys of all replicas and cached blocks."""
        return list(self._blocks)

    # --- state ------------------------------------------------------------------------------------------------------

    def save(self, items: Mapping[bytes, bytes | None]) -> None:
        for name, value in items.items():
            if value is None:
                self.documents.pop(name, None)
            else:
                self.documents[name] = value

    def state(self) -> State:
        """Return a snapshot of the state documents and the namespace."""
        return State(dict(self.documents), _copied(self.table))

    def restore(self, state: State) -> None:
        """Replace the state documents and the namespace with a snapshot. The node must be down."""
        self.documents = dict(state.documents)
        self.table = _copied(state.table)

    # --- faults -----------------------------------------------------------------------------------------------------

    def restart(self) -> None:
        """Drop the reservations and the read-only state, which do not outlive a process."""
        self.reserved_bytes = 0
        self.read_only_reason = ""

    def fill(self, left_bytes: int) -> None:
        """Simulate other programs filling the disk until only `left_bytes` are free."""
        self.foreign_bytes = max(0, DISK_BYTES - self.used_bytes - left_bytes)

    def wipe(self) -> None:
        self._blocks.clear()
        self._cached.clear()
        self._links.clear()
        self._rotten.clear()
        self.documents.clear()
        self.table.close()
        self.table = _memory_table()
        self.used_bytes = self.reserved_bytes = 0

    def rot(self, key: BlockKey) -> None:
        """Flip a bit of a stored block."""
        self._rotten.add(key)
        data = bytearray(self._blocks[key])
        data[0] ^= 1
        self._blocks[key] = bytes(data)


def _memory_table() -> Table:
    """Open a table that is closed with its last reference: disks and their saved states have no `close`."""
    table = Table(MEMORY)
    weakref.finalize(table, table.db.close)
    return table


def _copied(table: Table) -> Table:
    copy = _memory_table()
    table.db.backup(copy.db)
    return copy
