"""`MemoryStorage` implements the whole storage role in dictionaries, with injectable faults, for tests.

No method ever suspends, so code without an event loop may drive one with `coroutine.send(None)`. Closing keeps the
content: open the same object again to restart a node. Linked files are read through `Files`.
"""

from __future__ import annotations

import os
import time
from collections.abc import AsyncIterator, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, NamedTuple, Protocol, TypeAlias

import numpy as np
import numpy.typing as npt

from ralnode.api import (
    Block,
    BlockKey,
    FileSlice,
    Held,
    Keys,
    Reservation,
    StorageError,
    StorageFullError,
    Usage,
    VerifyProgress,
)
from ralnode.dag import cid

Stamp: TypeAlias = tuple[int, int, int]
"""A file's size, mtime in nanoseconds and inode, which show whether it has changed since it was linked."""

VERIFY_BATCH_BLOCKS: Final = 256
DISK_BYTES: Final = 1 << 40
_DAY_SECONDS: Final = 24 * 60 * 60.0


class Files(Protocol):
    """Access to the users' files that blocks are linked into, real or simulated."""

    def stamp(self, path: Path) -> Stamp | None:
        """Return a file's stamp, or None if it does not exist."""
        ...

    def read(self, path: Path, offset: int, length: int) -> bytes:
        """Read at most `length` bytes at `offset`. Raises OSError."""
        ...


class RealFiles:
    """An implementation of `Files` on the real file system."""

    def stamp(self, path: Path) -> Stamp | None:
        try:
            found = path.stat()
        except OSError:
            return None
        return found.st_size, found.st_mtime_ns, found.st_ino

    def read(self, path: Path, offset: int, length: int) -> bytes:
        descriptor = os.open(path, os.O_RDONLY)
        try:
            return os.pread(descriptor, length, offset)
        finally:
            os.close(descriptor)


class Link(NamedTuple):
    path: Path
    offset: int
    length: int


@dataclass(slots=True)
class Faults:
    """The faults to inject. `next_put` fires once, and the others stay until they are reset."""

    next_put: StorageError | None = None
    """An error for the next `put` to raise, with nothing stored."""
    sync_is_a_lie: bool = False
    """Whether writes are acknowledged without being durable, so that `crash` loses those since the last `sync`."""
    read_only_reason: str = ""
    """A reason with which every write is refused, as after a failed fsync. Opening the store clears it."""
    disk_free_bytes: int | None = None
    """The disk's free space; None for a disk of DISK_BYTES that no other program uses."""


class MemoryReservation:
    """The `ralnode.api.Reservation` of a `MemoryStorage`."""

    def __init__(self, store: MemoryStorage, size_bytes: int) -> None:
        self._store = store
        self._remaining_bytes = size_bytes

    @property
    def remaining_bytes(self) -> int:
        return self._remaining_bytes

    async def release(self) -> None:
        self.use(self._remaining_bytes)

    def use(self, size_bytes: int) -> None:
        """Take up to `size_bytes` out of the reservation."""
        taken = min(size_bytes, self._remaining_bytes)
        self._remaining_bytes -= taken
        self._store.reserved_bytes -= taken


@dataclass(slots=True)
class _Undo:
    """The old value of one entry, which `crash` restores. `before` is None if the key was absent."""

    table: dict[Any, Any]
    key: Any
    before: Any


class MemoryStorage:
    """A `Storage` in memory. Only the bytes of copies and cache count against the capacity. `clock` returns seconds."""

    def __init__(
        self,
        capacity_bytes: int,
        disk_floor_bytes: int = 0,
        files: Files | None = None,
        faults: Faults | None = None,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self.capacity_bytes = capacity_bytes
        self.disk_floor_bytes = disk_floor_bytes
        self.files = files or RealFiles()
        self.faults = faults or Faults()
        self.used_bytes = 0
        self.reserved_bytes = 0
        self.is_open = False
        self._clock = clock
        self._blocks: dict[BlockKey, bytes] = {}
        self._cached: dict[BlockKey, float] = {}
        """The cached and staged blocks, each with the time from which it may be evicted."""
        self._relied: dict[BlockKey, float] = {}
        """The copies that were staged again, each with the time until which a write relies on it."""
        self._read_cache: set[BlockKey] = set()
        self._links: dict[BlockKey, Link] = {}
        self._stamps: dict[Path, Stamp] = {}
        self._state: dict[bytes, bytes] = {}
        self._undo: list[_Undo] = []
        self._on_lost: Callable[[Sequence[BlockKey]], None] = lambda keys: None

    # --- opening, closing and faults

    async def open(self, on_lost: Callable[[Sequence[BlockKey]], None]) -> None:
        if self.is_open:
            raise StorageError("cannot open the memory store: it is open already. Nothing was changed.")
        self.is_open = True
        self.faults.read_only_reason = ""
        self._on_lost = on_lost
        self._cached.update({key: min(until, self._clock()) for key, until in self._cached.items()})
        self._relied.clear()

    async def close(self) -> None:
        self.is_open = False
        self.reserved_bytes = 0

    def sync(self) -> None:
        """Make all writes so far survive a crash, whatever the faults say."""
        self._undo.clear()

    def crash(self) -> None:
        """Simulate a power cut: undo the writes that were not synced, drop the reservations, and close the store."""
        for undo in reversed(self._undo):
            if undo.before is None:
                undo.table.pop(undo.key, None)
            else:
                undo.table[undo.key] = undo.before
        self._undo.clear()
        self.used_bytes = sum(map(len, self._blocks.values()))
        self.reserved_bytes = 0
        self.is_open = False

    def flip_bit(self, key: BlockKey, bit: int = 0) -> None:
        """Corrupt one bit of a stored block."""
        damaged = bytearray(self._blocks[key])
        damaged[bit // 8] ^= 1 << bit % 8
        self._blocks[key] = bytes(damaged)

    # --- quota

    async def reserve(self, size_bytes: int) -> MemoryReservation:
        self._check_writable("set bytes aside")
        self._make_room(size_bytes)
        self.reserved_bytes += size_bytes
        return MemoryReservation(self, size_bytes)

    def usage(self) -> Usage:
        return Usage(
            capacity_bytes=self.capacity_bytes,
            used_bytes=self.used_bytes,
            reserved_bytes=self.reserved_bytes,
            cache_bytes=sum(len(self._blocks[key]) for key in self._evictable()),
            room_bytes=self.capacity_bytes,
            linked_bytes=sum(link.length for link in self._links.values()),
            block_count=len(self._blocks) + len(self._links),
            disk_free_bytes=max(0, self._disk_free_bytes() - self.disk_floor_bytes),
            disk_total_bytes=DISK_BYTES,
            read_only_reason=self.faults.read_only_reason,
        )

    async def measure(self) -> Usage:
        return self.usage()

    async def set_capacity(self, capacity_bytes: int) -> None:
        self.capacity_bytes = capacity_bytes
        self._evict(self.used_bytes + self.reserved_bytes - capacity_bytes)

    def _disk_free_bytes(self) -> int:
        if self.faults.disk_free_bytes is not None:
            return self.faults.disk_free_bytes
        return max(0, DISK_BYTES - self.used_bytes)

    def _make_room(self, size_bytes: int, spared: Collection[BlockKey] = ()) -> None:
        """Evict cache other than `spared` to free `size_bytes`. Raises StorageFullError, evicting nothing, if it
        cannot.
        """
        free = self.capacity_bytes - self.used_bytes - self.reserved_bytes
        above_floor = self._disk_free_bytes() - self.reserved_bytes - self.disk_floor_bytes
        shortfall_bytes = size_bytes - min(free, above_floor)
        if 0 < shortfall_bytes <= sum(len(self._blocks[key]) for key in self._evictable(spared)):
            self._evict(shortfall_bytes, spared)
        elif size_bytes and shortfall_bytes > 0:
            raise StorageFullError(
                f"no room for {size_bytes} B: {free} B are free under the capacity of {self.capacity_bytes} B, "
                f"{above_floor} B above the disk floor. Nothing was stored. Raise the capacity or remove sources."
            )

    def _evictable(self, spared: Collection[BlockKey] = ()) -> list[BlockKey]:
        """Return the blocks that may be evicted now, in the order of eviction."""
        now = self._clock()
        keys = (key for key, until in self._cached.items() if until <= now and key not in spared)
        return sorted(keys, key=self._cached.__getitem__)

    def _evict(self, size_bytes: int, spared: Collection[BlockKey] = ()) -> None:
        """Evict at least `size_bytes`, as far as there is cache. A block that was read gets a second chance."""
        end_bytes = self.used_bytes - size_bytes
        while self.used_bytes > end_bytes and (keys := self._evictable(spared)):
            for key in keys:
                if self.used_bytes <= end_bytes:
                    return
                if key in self._read_cache:
                    self._read_cache.remove(key)
                    self._change(self._cached, key, self._clock())
                else:
                    self._forget(key)

    def _check_writable(self, action: str) -> None:
        if not self.is_open:
            raise StorageError(f"cannot {action}: the memory store is not open. Nothing was changed.")
        if self.faults.read_only_reason:
            raise StorageError(f"cannot {action}: the store is read-only ({self.faults.read_only_reason}).")

    # --- writing

    async def put(
        self,
        blocks: Sequence[Block],
        reservation: Reservation | None = None,
        written: Callable[[], None] | None = None,
        *,
        staged: bool = False,
    ) -> None:
        assert reservation is None or isinstance(reservation, MemoryReservation), "a reservation of another store"
        self._check_writable(f"store {len(blocks)} blocks")
        if self.faults.next_put is not None:
            error, self.faults.next_put = self.faults.next_put, None
            raise error
        fresh = {block.key: block.data for block in blocks if block.key not in self._blocks}
        size_bytes = sum(map(len, fresh.values()))
        keys = {block.key for block in blocks}
        self._make_room(size_bytes - min(size_bytes, reservation.remaining_bytes if reservation else 0), keys)
        if reservation:
            reservation.use(size_bytes)
        for key, data in fresh.items():
            self._change(self._links, key, None)
            self._change(self._blocks, key, bytes(data))
        self.used_bytes += size_bytes
        for key in keys:
            if staged:
                table = self._cached if key in fresh or key in self._cached else self._relied
                self._change(table, key, self._clock() + _DAY_SECONDS)
            else:
                self._make_copy(key)
        if written is not None:
            written()

    async def keep(self, keys: Sequence[BlockKey]) -> Sequence[BlockKey]:
        self._check_writable(f"keep {len(keys)} blocks")
        for key in keys:
            self._make_copy(key)
        return [key for key in dict.fromkeys(keys) if key not in self._blocks]

    async def release(self, keys: Sequence[BlockKey], *, staged_only: bool = False) -> None:
        self._check_writable(f"release {len(keys)} blocks")
        now = self._clock()
        for key in keys:
            if staged_only and key not in self._cached:
                continue
            if key in self._blocks and self._cached.get(key, now + 1) > now:
                self._change(self._cached, key, now)
                self._change(self._relied, key, None)
        self._evict(self.used_bytes + self.reserved_bytes - self.capacity_bytes)

    def _make_copy(self, key: BlockKey) -> None:
        """Clear a block's marks as cached or staged, so that it is a plain copy if it is stored."""
        self._change(self._cached, key, None)
        self._change(self._relied, key, None)

    async def link(self, path: Path, slices: Sequence[FileSlice]) -> None:
        self._check_writable(f"link {path}")
        stamp = self.files.stamp(path)
        end = max((piece.offset + piece.length for piece in slices), default=0)
        if stamp is None or end > stamp[0]:
            found = "it is not there" if stamp is None else f"it has {stamp[0]} B, the blocks reach to {end} B"
            raise StorageError(f"cannot link {path}: {found}. Nothing was changed. Add it again.")
        others = {self._links[piece.key].path for piece in slices if piece.key in self._links}
        stale = self._drop_changed(others | {path})
        self._change(self._stamps, path, stamp)
        for key, offset, length in slices:
            if key not in self._blocks and key not in self._links:
                self._change(self._links, key, Link(path, offset, length))
        self._report(key for key in stale if key not in self._links)

    async def delete(self, keys: Sequence[BlockKey]) -> int:
        self._check_writable(f"delete {len(keys)} blocks")
        return sum(self._delete(key) for key in set(keys))

    def _delete(self, key: BlockKey) -> bool:
        until = max(self._cached.get(key, 0.0), self._relied.get(key, 0.0))
        if until <= self._clock():
            return self._forget(key)
        self._change(self._relied, key, None)
        self._change(self._cached, key, until)
        return True

    async def save_state(self, items: Mapping[bytes, bytes | None]) -> None:
        self._check_writable("save state")
        for name, document in items.items():
            self._change(self._state, name, document)

    def _change(self, table: dict[Any, Any], key: Any, value: Any) -> None:
        """Set one entry, or remove it if `value` is None. While `sync_is_a_lie`, remember the old value."""
        if self.faults.sync_is_a_lie:
            self._undo.append(_Undo(table, key, table.get(key)))
        if value is None:
            table.pop(key, None)
        else:
            table[key] = value

    def _forget(self, key: BlockKey) -> bool:
        if (data := self._blocks.get(key)) is not None:
            self.used_bytes -= len(data)
            self._change(self._blocks, key, None)
            self._make_copy(key)
            self._read_cache.discard(key)
            return True
        was_linked = key in self._links
        self._change(self._links, key, None)
        return was_linked

    # --- reading

    async def get(self, key: BlockKey) -> bytes | None:
        return (await self.get_many([key]))[0]

    async def get_many(self, keys: Sequence[BlockKey]) -> list[bytes | None]:
        lost: list[BlockKey] = []
        found = [self._read(key, lost) for key in keys]
        self._read_cache.update(key for key in keys if key in self._cached)
        self._report(lost)
        return found

    async def held(self, keys: Sequence[BlockKey]) -> list[Held]:
        return [self._held(key) for key in keys]

    async def find(self, keys: Keys) -> Sequence[BlockKey]:
        wanted = set(keys.tolist())
        return [key for key in [*self._blocks, *self._links] if cid.short_key(key) in wanted]

    async def copies(self) -> Keys:
        return np.unique(cid.short_keys([key for key in self._blocks if key not in self._cached]))

    async def held_between(self, first: int, last: int) -> tuple[Keys, npt.NDArray[np.uint8]]:
        numbers = {Held.CACHED: 1, Held.LINKED: 2, Held.COPY: 3}
        pairs = ((cid.short_key(key), numbers[self._held(key)]) for key in [*self._blocks, *self._links])
        found = dict(sorted(pair for pair in pairs if first <= pair[0] <= last))
        return np.array(list(found), np.uint64), np.array(list(found.values()), np.uint8)

    async def load_state(self, prefix: bytes) -> dict[bytes, bytes]:
        return {name: document for name, document in self._state.items() if name.startswith(prefix)}

    def _held(self, key: BlockKey) -> Held:
        if key in self._blocks:
            return Held.CACHED if key in self._cached else Held.COPY
        return Held.LINKED if key in self._links else Held.NO

    def _read(self, key: BlockKey, lost: list[BlockKey]) -> bytes | None:
        link = self._links.get(key)
        if link is not None:
            lost.extend(self._drop_changed({link.path}))
            link = self._links.get(key)
        data = self._read_link(link) if link else self._blocks.get(key)
        if data is None or cid.verify(key, data):
            return data
        self._forget(key)
        lost.append(key)
        return None

    def _read_link(self, link: Link) -> bytes:
        try:
            return self.files.read(link.path, link.offset, link.length)
        except OSError:
            return b""

    def _drop_changed(self, paths: set[Path]) -> list[BlockKey]:
        """Forget the links into those of `paths` that have changed, and return their keys."""
        changed = {path for path in paths if path in self._stamps and self.files.stamp(path) != self._stamps[path]}
        dropped = [key for key, link in self._links.items() if link.path in changed] if changed else []
        for key in dropped:
            self._change(self._links, key, None)
        for path in changed:
            self._change(self._stamps, path, None)
        return dropped

    def _report(self, keys: Any) -> None:
        lost = list(dict.fromkeys(keys))
        if lost:
            self._on_lost(lost)

    # --- scrubbing and rebuilding

    async def verify(self, *, bytes_per_second: int | None = None, after: bytes = b"") -> AsyncIterator[VerifyProgress]:
        """Check every block. `bytes_per_second` is ignored, because the caller controls time."""
        first, checked_count, checked_bytes = map(int, after.split()) if after else (0, 0, 0)
        keys = [*self._blocks, *self._links][first:]
        total_count = checked_count + len(keys)
        for start in range(0, len(keys), VERIFY_BATCH_BLOCKS):
            batch = keys[start : start + VERIFY_BATCH_BLOCKS]
            lost: list[BlockKey] = []
            checked_bytes += sum(len(self._read(key, lost) or b"") for key in batch)
            self._report(lost)
            checked_count += len(batch)
            first += len(batch) - len(lost)
            position = b"%d %d %d" % (first, checked_count, checked_bytes) if checked_count < total_count else b""
            yield VerifyProgress(checked_count, total_count, checked_bytes, tuple(lost), position)

    async def rebuild_index(self, progress: Callable[[int, int], None]) -> int:
        """Imitate a rebuild, although there is no index: drop damaged blocks, and make all others copies."""
        lost: list[BlockKey] = []
        for key in list(self._blocks):
            self._read(key, lost)
        self._report(lost)
        self._cached.clear()
        self._relied.clear()
        progress(self.used_bytes, self.used_bytes)
        return len(self._blocks) + len(self._links)
