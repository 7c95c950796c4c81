"""How much room this node offers to plans: what its store can hold, less what it needs beside planned blocks. Pure."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from ralnode.api import Instant, Usage, limits

SWAP_BYTES_MIN: Final = 4 * limits.MIB
SWAP_PARTS: Final = 128
"""At least 4 MiB, or one part in 128 of the room, is not offered: with less than one block to spare two full nodes could never
exchange what the plan wants them to."""
_KEPT_BITS: Final = 8
"""Room is rounded down to 8 significant bits (at most 0.8 % lost): small changes must not move blocks."""
_PATIENCE_SECONDS: Final = 600.0
"""Other programs may fill the disk for so long before blocks move away because of it."""
REFUSAL_SECONDS: Final = 10.0
"""But a node that cannot take what the plan gives it says so after this long: new files are waiting for their copies."""
_CLOSED_SECONDS: Final = (20.0, 600.0)
"""Least and most for which it then offers nothing, if the store refuses although it seems to have room; doubled each time."""
_FORGIVEN_SECONDS: Final = 3600.0
"""After so long without a refusal the least applies again."""


class Intake(NamedTuple):
    """How a node is doing with what the plan gives it."""

    copy_bytes: int
    free_bytes: int
    """What its store should still take."""
    is_refusing: bool
    can_be_spared: Callable[[], bool]
    """Whether the other nodes have room for all copies."""


def quantised(room_bytes: int) -> int:
    shift = max(0, room_bytes.bit_length() - _KEPT_BITS)
    return room_bytes >> shift << shift


class SpaceOffer:
    """What is offered; it follows the store in steps, and other programs' use of the disk with patience."""

    def __init__(self) -> None:
        self.offered_bytes = 0
        self._unlimited_bytes = 0
        """What the store's figures allowed last."""
        self._short_since: float | None = None
        self._refusing: tuple[float, int] | None = None
        """Since when, and the bytes of copies then."""
        self._is_limited = False
        """Less fits than the store's figures say."""
        self._closed_until: float | None = None
        self._closed_seconds = _CLOSED_SECONDS[0]
        self._closed_last = float("-inf")

    @property
    def is_closed(self) -> bool:
        """Whether nothing is offered because the store took nothing more."""
        return self._closed_until is not None

    def measured(self, usage: Usage, interior_bytes: int, now: Instant, intake: Intake | None = None) -> int:
        """`interior_bytes`: of the inner nodes of all files, which every node keeps."""
        room = _offer(usage.room_bytes, interior_bytes)
        if usage.disk_total_bytes:
            beside_blocks = usage.capacity_bytes - usage.room_bytes
            on_disk = _offer(usage.used_bytes + usage.disk_free_bytes - beside_blocks, interior_bytes)
            room = min(room, on_disk if self._counts(on_disk, now.seconds) else self._unlimited_bytes)
        self._unlimited_bytes = room
        if has_failed(usage):
            room = 0
        elif intake is not None:
            room = self._within_intake(room, _offer(usage.room_bytes, interior_bytes), intake, now.seconds)
        step = max(1, self.offered_bytes >> _KEPT_BITS - 1)
        if not self.offered_bytes <= room < self.offered_bytes + 2 * step:
            self.offered_bytes = quantised(room)
        return self.offered_bytes

    def _within_intake(self, room_bytes: int, full_bytes: int, intake: Intake, now_seconds: float) -> int:
        """After a lasting refusal offer nothing for a while, and then only what is here and what is free.

        A smaller share alone would not help: it still has some of the blocks that cannot be stored.
        """
        fitting_bytes = intake.copy_bytes + max(0, intake.free_bytes)
        # A store that is full of copies gets room by letting go of those that are planned elsewhere.
        is_stuck = intake.is_refusing and (fitting_bytes < room_bytes or intake.free_bytes > 2 * SWAP_BYTES_MIN)
        if not is_stuck or self._refusing is None or intake.copy_bytes > self._refusing[1]:
            self._refusing = (now_seconds, intake.copy_bytes) if is_stuck else None
        if self._refusing is not None and now_seconds >= self._refusing[0] + REFUSAL_SECONDS and intake.can_be_spared():
            self._refusing, self._is_limited = None, True
            if now_seconds > self._closed_last + _FORGIVEN_SECONDS:
                self._closed_seconds = _CLOSED_SECONDS[0]
            is_explained = intake.free_bytes < SWAP_BYTES_MIN  # then the figures also tell when it is over
            self._closed_until = now_seconds + (0.0 if is_explained else self._closed_seconds)
            self._closed_seconds = min(2 * self._closed_seconds, _CLOSED_SECONDS[1])
        if self._closed_until is not None:
            self._closed_last = now_seconds
            if now_seconds < self._closed_until or intake.free_bytes < SWAP_BYTES_MIN:
                return 0
            self._closed_until = None
        self._is_limited &= fitting_bytes < full_bytes
        return min(room_bytes, _offer(fitting_bytes, 0)) if self._is_limited else room_bytes

    def _counts(self, on_disk: int, now_seconds: float) -> bool:
        """Whether what other programs leave of the disk is to be believed: less than before only if it lasts."""
        if on_disk >= quantised(self._unlimited_bytes):
            self._short_since = None
            return True
        if self._short_since is None:
            self._short_since = now_seconds
        return now_seconds >= self._short_since + _PATIENCE_SECONDS


def has_failed(usage: Usage) -> bool:
    """Tell whether the disk refuses writes or reads. Its copies then count for nobody."""
    return bool(usage.read_only_reason or usage.unreadable_reason)


def _offer(room_bytes: int, interior_bytes: int) -> int:
    return max(0, room_bytes - interior_bytes - max(SWAP_BYTES_MIN, room_bytes // SWAP_PARTS))


def lacking_bytes(rooms: list[int], block_bytes: int, copy_bytes: int) -> int:
    """How much of `copy_bytes` (all copies of all blocks, which are `block_bytes` without repeats) finds no place: no machine keeps a
    block twice."""
    return max(0, copy_bytes - sum(min(room, block_bytes) for room in rooms))


def storable_bytes(rooms: Sequence[int], copies: float) -> int:
    """Return the most content D for which sum(min(room, D)) >= copies * D: each copy of a block needs another machine."""
    low, high = 0, sum(rooms)
    while low < high:
        middle = (low + high + 1) // 2
        fits = sum(min(each, middle) for each in rooms) >= copies * middle
        low, high = (middle, high) if fits else (low, middle - 1)
    return low
