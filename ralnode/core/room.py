"""How much room this node offers to plans: what its store can hold, less what it needs beside planned blocks. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from ralnode.api import Instant, Usage, limits

SWAP_BYTES_MIN: Final = 4 * limits.MIB
SWAP_PARTS: Final = 128
"""At least 4 MiB, or one part in 128 of the room, is not offered: with less than one block to spare two full nodes could never
exchange what the plan wants them to."""
_KEPT_BITS: Final = 8
"""Room is rounded down to 8 significant bits (at most 0.8 % lost): small changes must not move blocks."""
_PATIENCE_SECONDS: Final = 600.0
"""Other programs may fill the disk for so long before blocks move away because of it."""


def quantised(room_bytes: int) -> int:
    shift = max(0, room_bytes.bit_length() - _KEPT_BITS)
    return room_bytes >> shift << shift


class Room:
    """What is offered; it follows the store in steps, and other programs' use of the disk with patience."""

    def __init__(self) -> None:
        self.offered_bytes = 0
        self._short_since: float | None = None

    def measured(self, usage: Usage, interior_bytes: int, now: Instant) -> int:
        """`interior_bytes`: of the inner nodes of all files, which every node keeps."""
        room = _offer(usage.room_bytes, interior_bytes)
        if usage.disk_total_bytes:
            beside_blocks = usage.capacity_bytes - usage.room_bytes
            on_disk = _offer(usage.used_bytes + usage.disk_free_bytes - beside_blocks, interior_bytes)
            room = min(room, on_disk if self._counts(on_disk, now.seconds) else self.offered_bytes)
        step = max(1, self.offered_bytes >> _KEPT_BITS - 1)
        if not self.offered_bytes <= room < self.offered_bytes + 2 * step:
            self.offered_bytes = quantised(room)
        return self.offered_bytes

    def _counts(self, on_disk: int, now_seconds: float) -> bool:
        """Whether what other programs leave of the disk is to be believed: less than before only if it lasts."""
        if on_disk >= self.offered_bytes:
            self._short_since = None
            return True
        if self._short_since is None:
            self._short_since = now_seconds
        return now_seconds >= self._short_since + _PATIENCE_SECONDS


def _offer(room_bytes: int, interior_bytes: int) -> int:
    return max(0, room_bytes - interior_bytes - max(SWAP_BYTES_MIN, room_bytes // SWAP_PARTS))


def lacking_bytes(rooms: list[int], block_bytes: int, copy_bytes: int) -> int:
    """How much of `copy_bytes` (all copies of all blocks, which are `block_bytes` without repeats) finds no place: no node keeps a
    block twice."""
    return max(0, copy_bytes - sum(min(room, block_bytes) for room in rooms))


def storable_bytes(rooms: Sequence[int], copies: float) -> int:
    """Return the most content D for which sum(min(room, D)) >= copies * D: each copy of a block needs another node."""
    low, high = 0, sum(rooms)
    while low < high:
        middle = (low + high + 1) // 2
        fits = sum(min(each, middle) for each in rooms) >= copies * middle
        low, high = (middle, high) if fits else (low, middle - 1)
    return low
