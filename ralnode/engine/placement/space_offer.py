"""`SpaceOffer` computes how many bytes this node offers to the planner: the room in its store, less what it needs
beside planned blocks. The offer is published in the node record, and every change of it moves blocks, so it changes
reluctantly. room_balance.py works out what fits into the offers of a whole pool.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from ralnode.api import Instant, NodeInfo, Usage, limits
from ralnode.util.pauses import doubling_pauses

SWAP_BYTES_MIN: Final = 4 * limits.MIB
"""The least space that is held back from the offer. Without room for one spare block, two full nodes could never
exchange blocks.
"""
SWAP_PARTS: Final = 128
"""The divisor of the room that gives the space held back, where that is more than `SWAP_BYTES_MIN`."""
_FIXED_OVERHEAD_BYTES: Final = 8 * limits.MIB
"""An estimate of the space that even the smallest store cannot use for blocks."""
_KEPT_BITS: Final = 8
"""The significant bits to which an offer is rounded down (losing at most 0.8 %), so that small changes move no
blocks.
"""
_DRIFT_DIVISOR: Final = 8
"""While blocks arrive, the offer stays fixed if the estimated room is within an eighth of it. A larger drift would make
the node fetch many blocks that it then has to release.
"""
_DISK_SHORTAGE_SECONDS: Final = 600.0
"""The time for which other programs may fill the disk before the offer shrinks and blocks move away."""
REFUSAL_SECONDS: Final = 10.0
"""The time for which the store may refuse planned blocks before the offer is withdrawn. It is short because new files
are waiting for their replicas.
"""
_CLOSED_SECONDS: Final = (20.0, 600.0)
"""The least and most time for which nothing is offered after the store refused blocks although it seemed to have room.
The time doubles with each refusal.
"""
_BACKOFF_RESET_SECONDS: Final = 3600.0
"""The time without a refusal after which the least of `_CLOSED_SECONDS` applies again."""


class Intake(NamedTuple):
    """This node's progress in storing its share."""

    copy_bytes: int
    free_bytes: int
    """The bytes that the store should still accept, according to its own figures."""
    is_refusing: bool
    can_be_spared: Callable[[], bool]
    """A function that tells whether the other nodes have room for all replicas."""
    is_filling: bool = False
    """Whether blocks are arriving, or are about to."""
    planned_bytes: int = 0


def quantised(room_bytes: int) -> int:
    """Round a size down to `_KEPT_BITS` significant bits."""
    shift = max(0, room_bytes.bit_length() - _KEPT_BITS)
    return room_bytes >> shift << shift


class SpaceOffer:
    """This node's offer. It follows the store's room in steps, and other programs' use of the disk with a delay."""

    def __init__(self) -> None:
        self.offered_bytes = 0
        self._unlimited_bytes = 0
        """The room that the store's figures last allowed, before failures and refusals were considered."""
        self._short_since: float | None = None
        self._refusing: tuple[float, int] | None = None
        """The time at which the store began to refuse blocks, and the bytes of replicas that it had then."""
        self._is_limited = False
        """Whether a refusal has shown that less fits than the store's figures say."""
        self._closed_until: float | None = None
        self._closed_pauses = doubling_pauses(*_CLOSED_SECONDS)
        self._closed_last = float("-inf")
        self._last_unrestricted_offer: tuple[int, int] | None = None
        """The last capacity and offer, unless a failure, a refusal or a full disk restricted that offer."""

    def unrestricted_bytes(self, usage: Usage, interior_bytes: int) -> int:
        """Return what a store with this usage would offer without a failure, a refusal or a disk that has just filled."""
        room_bytes = _offer(usage.room_bytes, interior_bytes)
        if usage.disk_total_bytes:
            lasting_bytes = max(_offer_on_disk(usage, interior_bytes), self._unlimited_bytes)
            room_bytes = min(room_bytes, lasting_bytes)
        return quantised(room_bytes)

    @property
    def is_closed(self) -> bool:
        """Tell whether the offer is withdrawn because the store refused blocks."""
        return self._closed_until is not None

    def measured(self, usage: Usage, interior_bytes: int, now: Instant, intake: Intake | None = None) -> int:
        """Update the offer from the store's usage, and return it. `interior_bytes` is the size of all interior DAG
        nodes, which every node keeps.
        """
        room = full_bytes = _offer(usage.room_bytes, interior_bytes)
        if usage.disk_total_bytes:
            on_disk = _offer_on_disk(usage, interior_bytes)
            room = min(room, on_disk if self._counts(on_disk, now.seconds) else self._unlimited_bytes)
        self._unlimited_bytes = room
        if has_failed(usage):
            room = 0
        elif intake is not None:
            room = self._within_intake(room, full_bytes, intake, now.seconds)
        # The room must rise by two such steps to raise the offer, so that the offer does not flap at a rounding edge.
        step = max(1, self.offered_bytes >> _KEPT_BITS - 1)
        is_only_drift = room == full_bytes and self._last_unrestricted_offer == (
            usage.capacity_bytes,
            self.offered_bytes,
        )
        is_held = is_only_drift and intake is not None and self._may_hold(room, intake)
        if not is_held and not self.offered_bytes <= room < self.offered_bytes + 2 * step:
            self.offered_bytes = quantised(room)
        self._last_unrestricted_offer = (usage.capacity_bytes, self.offered_bytes) if room == full_bytes else None
        return self.offered_bytes

    def _may_hold(self, room_bytes: int, intake: Intake) -> bool:
        """Tell whether to keep the offer although the store's estimate of its room has changed.

        The estimate follows the mean block size, so it drifts while a node fills, and each new offer makes every node
        plan all blocks again. A node that is nearly full needs the exact figure.
        """
        drift_bytes_max = self.offered_bytes // _DRIFT_DIVISOR
        is_near = abs(room_bytes - self.offered_bytes) <= drift_bytes_max
        has_spare_room = intake.planned_bytes + drift_bytes_max < min(room_bytes, self.offered_bytes)
        return intake.is_filling and not intake.is_refusing and is_near and has_spare_room

    def _within_intake(self, room_bytes: int, full_bytes: int, intake: Intake, now_seconds: float) -> int:
        """Limit the offer after a lasting refusal: to nothing for a while, and then to the stored replicas plus the
        free space.

        A smaller share alone would not help, because it would still include some of the blocks that cannot be stored.
        """
        fitting_bytes = intake.copy_bytes + max(0, intake.free_bytes)
        # A store that is full of replicas is not stuck: it gains room by releasing those that are planned elsewhere.
        is_stuck = intake.is_refusing and (fitting_bytes < room_bytes or intake.free_bytes > 2 * SWAP_BYTES_MIN)
        if not is_stuck or self._refusing is None or intake.copy_bytes > self._refusing[1]:
            self._refusing = (now_seconds, intake.copy_bytes) if is_stuck else None
        if self._refusing is not None and now_seconds >= self._refusing[0] + REFUSAL_SECONDS and intake.can_be_spared():
            self._refusing, self._is_limited = None, True
            if now_seconds > self._closed_last + _BACKOFF_RESET_SECONDS:
                self._closed_pauses = doubling_pauses(*_CLOSED_SECONDS)
            is_explained = intake.free_bytes < SWAP_BYTES_MIN  # then the figures also tell when it is over
            closed_seconds = next(self._closed_pauses)
            self._closed_until = now_seconds + (0.0 if is_explained else closed_seconds)
        if self._closed_until is not None:
            self._closed_last = now_seconds
            if now_seconds < self._closed_until or intake.free_bytes < SWAP_BYTES_MIN:
                return 0
            self._closed_until = None
        self._is_limited &= fitting_bytes < full_bytes
        return min(room_bytes, _offer(fitting_bytes, 0)) if self._is_limited else room_bytes

    def _counts(self, on_disk: int, now_seconds: float) -> bool:
        """Tell whether the room left on the disk should limit the offer. A decrease counts only after
        `_DISK_SHORTAGE_SECONDS`.
        """
        if on_disk >= quantised(self._unlimited_bytes):
            self._short_since = None
            return True
        if self._short_since is None:
            self._short_since = now_seconds
        return now_seconds >= self._short_since + _DISK_SHORTAGE_SECONDS


def has_failed(usage: Usage) -> bool:
    """Tell whether the disk refuses writes or reads. Its replicas then do not count."""
    return bool(usage.read_only_reason or usage.unreadable_reason)


def estimate_offer(usage: Usage, interior_bytes: int, capacity_bytes: int) -> int:
    """Estimate what a store with this `usage` would offer if its capacity were `capacity_bytes`.

    Most of a store's overhead shrinks with its capacity. That of a large disk can exceed the whole new capacity.
    """
    overhead_bytes = usage.capacity_bytes - usage.room_bytes
    scaled_bytes = _FIXED_OVERHEAD_BYTES + overhead_bytes * capacity_bytes // usage.capacity_bytes
    return _offer(capacity_bytes - min(overhead_bytes, scaled_bytes), interior_bytes)


def offer_of_capacity(capacity_bytes: int) -> int:
    """Estimate what a working node with this capacity offers, without knowing its store."""
    return _offer(capacity_bytes - _FIXED_OVERHEAD_BYTES, 0)


def within_disk(offer_bytes: int, disk: Usage | NodeInfo) -> int:
    """Limit an offer to what its disk can hold now. The offer itself follows a full disk only after ten minutes."""
    if not disk.disk_total_bytes:
        return offer_bytes
    return min(offer_bytes, _offer(disk.used_bytes + disk.disk_free_bytes, 0))


def _offer_on_disk(usage: Usage, interior_bytes: int) -> int:
    overhead_bytes = usage.capacity_bytes - usage.room_bytes
    return _offer(usage.used_bytes + usage.disk_free_bytes - overhead_bytes, interior_bytes)


def _offer(room_bytes: int, interior_bytes: int) -> int:
    return max(0, room_bytes - interior_bytes - max(SWAP_BYTES_MIN, room_bytes // SWAP_PARTS))
