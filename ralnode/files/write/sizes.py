"""Describes the size of a write for admission.

Every entrance states a `WriteSize`, an upper bound that is known at once. If the source can be read twice, it adds a
function that measures the real size by hashing. `WriteTransaction.admit` calls that function only if the upper bound
does not fit.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final, TypeAlias

from ralnode.api.limits import KIB
from ralnode.localfs.measurement import Measurement

_NAME_BYTES: Final = 1500
"""A quota charges this much for a name whose path has 275 bytes."""
_METADATA_BYTES: Final = 16 * KIB
_BLOCK_OVERHEAD_BYTES: Final = 256
"""The room for one block's row in the index, which a CAR file needs beside its own bytes."""
_MEAN_BLOCK_BYTES: Final = 16 * KIB
"""A low estimate of the block size in a CAR file, used only to bound the number of index rows."""


Measure: TypeAlias = Callable[[], Awaitable[Measurement]]


def constant_measure(measurement: Measurement | None) -> Measure | None:
    """Wrap a measurement that the client has made as a `Measure` function. Return None if there is no measurement."""
    if measurement is None:
        return None

    async def measure() -> Measurement:
        return measurement

    return measure


@dataclass(frozen=True, slots=True)
class WriteSize:
    """The upper bound of a write. It includes holes, repeated blocks and blocks that the pool already has."""

    content_bytes: int
    stored_bytes: int
    """The most that the write takes in this machine's store."""
    measure: Measure | None = None
    """A function that hashes the source, if that can be read twice. It is called only if the upper bound does
    not fit.
    """
    is_linked: bool = False
    """Whether the content stays in the user's files. Then `stored_bytes` is needed whatever the measurement says."""
    name_count: int = 1


def car_bound(size_bytes: int) -> WriteSize:
    """Return the most that importing a CAR file of this size can take."""
    return WriteSize(size_bytes, size_bytes + size_bytes // _MEAN_BLOCK_BYTES * _BLOCK_OVERHEAD_BYTES + 64 * KIB)


def most_charged_bytes(content_bytes: int, name_count: int = 1) -> int:
    """Return what a quota charges for content that is all new to its folder, with an ample allowance for the names."""
    return content_bytes + max(1, name_count) * _NAME_BYTES + _METADATA_BYTES
