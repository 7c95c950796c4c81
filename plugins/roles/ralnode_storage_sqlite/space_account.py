"""`SpaceAccount` decides whether a write fits under the store's capacity and above the disk's floor of free space. It
does no IO: the committer and the store feed it measurements, and admission asks it.

Everything on disk counts: the segments less their holes, the index, the space set aside for the WAL, a few small files,
and the other files in the data folder. Some room is withheld from puts: for small documents, for the live part of a
segment that is being compacted, and for the index entries that blocks get as cache. So a full store can still save
state, release, delete and reclaim space. It also grants a bounded overdraft for interior nodes, without which the node
could not tell which blocks may go.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from ralnode.api import StorageFullError, Usage
from ralnode.api.limits import GIB, KIB, MIB, PUT_BATCH_BLOCKS, PUT_BATCH_BYTES
from ralnode.api.roles.storage import overdraft_bytes_max
from ralnode.util.quantities import format_size
from ralnode_storage_sqlite import carfile
from ralnode_storage_sqlite.cache import Cache
from ralnode_storage_sqlite.faults import DiskHealth
from ralnode_storage_sqlite.schema import BLOCK_ROW_BYTES, CACHE_ROW_BYTES, FRAME_BYTES, PAGE_BYTES

_WAL_BYTES_SMALL: Final = 2 * MIB
_WAL_BYTES_LARGE: Final = 4 * MIB
_WAL_BYTES_MAX: Final = 32 * MIB
_WAL_DIVISOR: Final = 1024
"""The divisor of a large capacity that gives the WAL's size. Thousands of scattered rows then fit into one
transaction.
"""
_SMALL_FILES_BYTES: Final = 64 * KIB
"""The allowance for the WAL's shared memory (32 KiB), the marker, the lock and the folders."""
_STATE_ROOM_BYTES: Final = 512 * KIB
_ROWS_AT_ONCE_MIN: Final = 200
_ROWS_AT_ONCE_MAX: Final = 6_400
"""The most rows in one change. Other changes wait about 50 ms for that many."""
_COMPACTION_EXTRA_BYTES: Final = 128 * KIB
_RESERVATION_EXTRA_BYTES: Final = 64 * KIB
_RESERVATION_EXTRA_DIVISOR: Final = 64
"""The divisor that gives a reservation's overhead. It is enough for blocks of 16 KiB and more."""


_BLOCK_BYTES: Final = 256 * KIB
"""The block size that is assumed while the store has few blocks."""
_EXPECTED_BLOCKS: Final = 16
_RECORD_EXTRA_BYTES: Final = 39
"""The framing of one record, for blocks of 16 KiB and more."""


class SpaceShortageError(StorageFullError):
    """A refusal for lack of space. `shortfall_bytes` tells the evictor how much to free."""

    def __init__(self, message: str, shortfall_bytes: int) -> None:
        super().__init__(message)
        self.shortfall_bytes = shortfall_bytes


@dataclass(frozen=True, slots=True)
class Cost:
    """The most record bytes and index rows that a change may add."""

    record_bytes: int = 0
    row_count: int = 0


def wal_bytes(capacity_bytes: int) -> int:
    """Return the space set aside for the WAL in a store of this capacity. The WAL is checkpointed at that size."""
    if capacity_bytes < GIB:
        return _WAL_BYTES_SMALL
    return min(max(_WAL_BYTES_LARGE, capacity_bytes // _WAL_DIVISOR), _WAL_BYTES_MAX)


class Reservation:
    """Space promised to one caller's future puts. It implements `ralnode.api.Reservation`."""

    def __init__(self, account: SpaceAccount, size_bytes: int, *, is_overdraft: bool = False) -> None:
        self._account = account
        self.remaining_bytes = size_bytes
        self.is_overdraft = is_overdraft
        """Whether puts with this reservation may exceed the capacity and the disk's floor."""
        self._is_released = False

    @property
    def backing_bytes(self) -> int:
        """Return the space that the account keeps free for this reservation, including overhead."""
        return _backing(self.remaining_bytes)

    async def release(self) -> None:
        self._is_released = True
        self._set(0)

    def use(self, size_bytes: int) -> int:
        """Take up to `size_bytes` from the reservation, and return how much was taken."""
        taken = min(size_bytes, self.remaining_bytes)
        self._set(self.remaining_bytes - taken)
        return taken

    def refund(self, size_bytes: int) -> None:
        """Undo a `use` whose put has failed."""
        if not self._is_released:
            self._set(self.remaining_bytes + size_bytes)

    def _set(self, remaining_bytes: int) -> None:
        before = self.backing_bytes
        self.remaining_bytes = remaining_bytes
        self._account.reserved_bytes += self.backing_bytes - before
        if self.is_overdraft:
            self._account.overdraft_reserved_bytes += self.backing_bytes - before


def _backing(size_bytes: int) -> int:
    """Return a reserved size plus the overhead of framing, index rows and split pages."""
    return size_bytes + size_bytes // _RESERVATION_EXTRA_DIVISOR + _RESERVATION_EXTRA_BYTES if size_bytes else 0


def _room_of_cache(size_bytes: int, block_count: int) -> int:
    """Return the room that evicting cached blocks gives: their records, and what is withheld for their index entries."""
    return size_bytes + block_count * (_RECORD_EXTRA_BYTES + CACHE_ROW_BYTES)


@dataclass(slots=True)
class SpaceAccount:
    """The sizes and counts of one open store. Only the event loop changes them."""

    capacity_bytes: int
    disk_floor_bytes: int
    segment_length_bytes: int
    """The length at which segments are closed."""
    cache: Cache = field(default_factory=Cache)
    holes_free_space: bool = True
    """Whether punching holes frees space. If not, deleted blocks count as used until their segment is compacted."""
    segment_bytes: int = 0
    """The disk space of all segments."""
    index_bytes: int = 0
    other_files_bytes: int = 0
    """The disk space of the files in the data folder that are not the store's."""
    wal_bytes: int = 0
    """The size of the WAL file, or the space set aside for it if that is more."""
    wal_filled_bytes: int = 0
    """An upper bound on the part of the WAL used since the last complete checkpoint."""
    disk_free_bytes: int = 0
    disk_total_bytes: int = 0
    reserved_bytes: int = 0
    overdraft_reserved_bytes: int = 0
    """The part of `reserved_bytes` that was granted as an overdraft."""
    overdraft_base_bytes: int | None = None
    """The size of the segments and the index from which the overdraft is measured, or None if none was needed since the
    store last had room. The other files do not count, because the namespace grows without asking for room.
    """
    in_flight_bytes: int = 0
    """The cost of changes that are admitted but not yet committed."""
    block_count: int = 0
    live_bytes: int = 0
    """The size of the records of all blocks in segments, including their framing."""
    linked_count: int = 0
    linked_bytes: int = 0
    faults: DiskHealth = field(default_factory=DiskHealth)

    @property
    def used_bytes(self) -> int:
        return self.segment_bytes + self.index_bytes + self.wal_bytes + self.other_files_bytes + _SMALL_FILES_BYTES

    def usage(self) -> Usage:
        return Usage(
            capacity_bytes=self.capacity_bytes,
            used_bytes=self.used_bytes,
            reserved_bytes=self.reserved_bytes + self.in_flight_bytes,
            cache_bytes=self.cache.bytes,
            room_bytes=self._content_room_bytes(),
            linked_bytes=self.linked_bytes,
            block_count=self.block_count + self.linked_count,
            disk_free_bytes=max(0, self.disk_free_bytes - self.disk_floor_bytes) if self.disk_total_bytes else 0,
            disk_total_bytes=self.disk_total_bytes,
            read_only_reason=self.faults.read_only_reason,
            unreadable_reason=self.faults.unreadable_reason,
            full_reason=self.faults.full_write or self._floor_reason(),
        )

    def _floor_reason(self) -> str:
        """Say that the disk is below its floor, unless evicting the cache would make up for that."""
        is_below = self.disk_total_bytes and self.disk_free_bytes + self.cache.bytes < self.disk_floor_bytes
        return "it has less free space than `[node] disk_floor`" if is_below else ""

    def _content_room_bytes(self) -> int:
        """Estimate `Usage.room_bytes`: the content stored now, plus as many more blocks of the average size as fit.

        Cache counts as if it had been evicted. The index does not shrink then, but new rows reuse the evicted rows' pages.
        A few small files say little about those to come, so `_EXPECTED_BLOCKS` blocks of full size are added to the
        average.
        """
        cache_bytes = self.cache.bytes
        cache_count = self.cache.block_count
        kept_count = max(0, self.block_count - cache_count)
        content_bytes = max(0, self.live_bytes - _RECORD_EXTRA_BYTES * self.block_count - cache_bytes)
        size_bytes = (content_bytes + _EXPECTED_BLOCKS * _BLOCK_BYTES) // (kept_count + _EXPECTED_BLOCKS)
        record_bytes = size_bytes + _RECORD_EXTRA_BYTES
        per_segment = max(1, (self.segment_length_bytes - len(carfile.HEADER)) // record_bytes)
        segment_bytes = -(-(len(carfile.HEADER) + per_segment * record_bytes) // PAGE_BYTES) * PAGE_BYTES
        cost_bytes = segment_bytes / per_segment + BLOCK_ROW_BYTES + CACHE_ROW_BYTES
        left_bytes = self.room_bytes() + self.reserved_bytes + self.in_flight_bytes
        left_bytes += _room_of_cache(cache_bytes, cache_count)
        left_bytes -= self.needed_bytes(Cost(1, min(PUT_BATCH_BLOCKS, PUT_BATCH_BYTES // 2 // record_bytes + 1)))
        reused_rows = min(cache_count, max(0, int(left_bytes // cost_bytes)))
        left_bytes += reused_rows * BLOCK_ROW_BYTES
        return max(0, content_bytes + int(left_bytes // cost_bytes) * size_bytes)

    @property
    def evictable_room_bytes(self) -> int:
        """Return by how much `room_bytes` would grow if every evictable block were evicted."""
        return _room_of_cache(self.cache.evictable_bytes, self.cache.evictable_count)

    def wal_growth(self, row_count: int) -> int:
        """Return an upper bound on what a transaction of `row_count` rows appends to the WAL. It counts a leaf page and
        its split for each row, capped by the size of the index, and a few pages of the small tables.
        """
        pages = self.index_bytes // PAGE_BYTES
        touched = min(2 * row_count, pages + row_count * BLOCK_ROW_BYTES // PAGE_BYTES) + row_count // 32 + 12
        return touched * FRAME_BYTES

    def needed_bytes(self, cost: Cost) -> int:
        """Return an upper bound on what a change of this cost adds to `used_bytes`."""
        pages = self.index_bytes // PAGE_BYTES
        index = (min(cost.row_count, pages) + 4) * PAGE_BYTES + cost.row_count * (BLOCK_ROW_BYTES + CACHE_ROW_BYTES)
        wal = self.wal_growth(cost.row_count) - self.wal_bytes
        segments = (cost.record_bytes // self.segment_length_bytes + 2) * 2 * PAGE_BYTES if cost.record_bytes else 0
        return cost.record_bytes + segments + index + max(0, wal)

    def wal_is_full(self, row_count: int) -> bool:
        """Tell whether a transaction of `row_count` rows could outgrow the WAL's space unless a checkpoint comes
        first.
        """
        return self.wal_filled_bytes > 0 and self.wal_filled_bytes + self.wal_growth(row_count) > self.wal_bytes

    @property
    def rows_at_once(self) -> int:
        """Return how many rows a transaction may touch within the WAL's space, but at least `_ROWS_AT_ONCE_MIN`."""
        count = _ROWS_AT_ONCE_MAX
        while count > _ROWS_AT_ONCE_MIN and self.wal_growth(count) > self.wal_bytes:
            count //= 2
        return count

    def state_bytes(self, row_count: int) -> int:
        """Return the room that saving documents needs beyond what is withheld for them. It may be negative."""
        return self.needed_bytes(Cost(0, row_count)) - _STATE_ROOM_BYTES

    @property
    def compaction_room_bytes(self) -> int:
        """Return the room withheld for compacting a segment: half a segment where holes free space, else a whole one."""
        return self.segment_length_bytes // (2 if self.holes_free_space else 1) + _COMPACTION_EXTRA_BYTES

    def room_bytes(self) -> int:
        """Return how much puts and reservations may still take under the capacity."""
        kept = _STATE_ROOM_BYTES + self.compaction_room_bytes + CACHE_ROW_BYTES * self.block_count
        return self.capacity_bytes - self.used_bytes - kept - self.reserved_bytes - self.in_flight_bytes

    def usable_bytes(self) -> int:
        """Return the room that is left both under the capacity and above the disk's floor."""
        return min(self.room_bytes(), self.disk_free_bytes - self.disk_floor_bytes)

    def admit(self, cost: Cost, disk_free_bytes: int, own_bytes: int = 0) -> int:
        """Count a cost as in flight and return its bytes, or raise `SpaceShortageError` and change nothing. `own_bytes` is
        the reserved space that this change may use.
        """
        needed = self.needed_bytes(cost)
        self._check(needed, own_bytes, disk_free_bytes)
        self.overdraft_base_bytes = None
        self.in_flight_bytes += needed
        return needed

    def admit_unchecked(self, cost: Cost) -> int:
        """Count a cost as in flight and return its bytes, whatever room is left.

        This is for the changes by which an overfull store recovers: the copies that compact a segment, for which room
        is withheld, and puts that have been granted an overdraft.
        """
        needed = self.needed_bytes(cost)
        self.in_flight_bytes += needed
        return needed

    def reserve(self, size_bytes: int, disk_free_bytes: int) -> Reservation:
        """Reserve space for `size_bytes` of blocks, or raise `SpaceShortageError` and change nothing."""
        self._check(_backing(size_bytes), 0, disk_free_bytes)
        self.reserved_bytes += _backing(size_bytes)
        return Reservation(self, size_bytes)

    def check_overdraft(self, size_bytes: int) -> None:
        """Raise StorageFullError if `size_bytes` more would exceed the overdraft. Space that the store has freed since
        it became full pays the overdraft back.
        """
        own_bytes = self.segment_bytes + self.index_bytes
        if self.overdraft_base_bytes is None or own_bytes < self.overdraft_base_bytes:
            self.overdraft_base_bytes = own_bytes
        drawn_bytes = own_bytes - self.overdraft_base_bytes + self.overdraft_reserved_bytes
        if drawn_bytes + size_bytes > (limit_bytes := overdraft_bytes_max(self.usage())):
            raise StorageFullError(
                f"the store is full, and the block lists of new files need more than the {format_size(limit_bytes)} "
                "by which it may exceed its capacity. Nothing was stored. Raise the capacity (`ralnode capacity`)."
            )

    def reserve_overdraft(self, size_bytes: int, disk_free_bytes: int) -> Reservation:
        """Reserve space that `check_overdraft` has allowed. Raise StorageFullError if that would take more than half of
        what is free on the disk, since the databases need the rest.
        """
        if size_bytes > disk_free_bytes // 2:
            raise StorageFullError(
                f"no room for {size_bytes} B: the disk has {disk_free_bytes} B free. Nothing was stored. Make room on it."
            )
        self.reserved_bytes += _backing(size_bytes)
        self.overdraft_reserved_bytes += _backing(size_bytes)
        return Reservation(self, size_bytes, is_overdraft=True)

    def _check(self, needed: int, own: int, disk_free_bytes: int) -> None:
        room = self.room_bytes() + own
        above_floor = disk_free_bytes - self.disk_floor_bytes - self.reserved_bytes - self.in_flight_bytes + own
        if needed > room:
            raise SpaceShortageError(
                f"no room for {needed} B: {max(0, room)} B are left of the capacity of {self.capacity_bytes} B. "
                "Nothing was stored. Raise the capacity (`ralnode capacity`) or remove sources (`ralnode rm`).",
                needed - room,
            )
        if needed > above_floor:
            raise SpaceShortageError(
                f"no room for {needed} B: the disk has {disk_free_bytes} B free and {self.disk_floor_bytes} B of them "
                "stay free. Nothing was stored. Make room on the disk or remove sources (`ralnode rm`).",
                needed - above_floor,
            )
