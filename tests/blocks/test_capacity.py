"""A node's capacity follows from its owner's wish and from the disk that holds its blocks."""

from __future__ import annotations

from dataclasses import replace

import pytest

from ralnode.api import Usage
from ralnode.api.limits import CAPACITY_BYTES_MIN
from ralnode.blocks.capacity import fitting_capacity, refusal, room_bytes

GB = 10**9
DISK = Usage(
    capacity_bytes=60 * GB,
    used_bytes=9 * GB,
    reserved_bytes=2 * GB,
    cache_bytes=1 * GB,
    disk_free_bytes=40 * GB,
    disk_total_bytes=99 * GB,
)
UNKNOWN = Usage(capacity_bytes=60 * GB, used_bytes=8 * GB)


@pytest.mark.parametrize(
    ("usage", "wanted_bytes", "given_bytes"),
    [
        (DISK, 45 * GB, 45 * GB),
        (DISK, 60 * GB, 50 * GB),
        (DISK, 5 * GB, 5 * GB),
        (DISK, None, 25 * GB),
        (DISK, 0, 10 * GB),
        (UNKNOWN, 60 * GB, 60 * GB),
        (UNKNOWN, None, 8 * GB),
        (Usage(0, 0, disk_total_bytes=GB), 5 * GB, CAPACITY_BYTES_MIN),
    ],
)
def test_a_node_gives_what_is_wanted_or_what_there_is_room_for(
    usage: Usage, wanted_bytes: int | None, given_bytes: int
) -> None:
    assert fitting_capacity(usage, wanted_bytes) == given_bytes


def test_what_is_refused_would_be_cut_and_nothing_else() -> None:
    assert room_bytes(DISK) == 50 * GB and room_bytes(UNKNOWN) is None
    assert refusal(DISK, 50 * GB) == refusal(DISK, 10 * GB) == refusal(UNKNOWN, 9000 * GB) == ""
    assert "room for at most 50" in refusal(DISK, 50 * GB + 1)
    assert "room for at most 123 GB" in refusal(replace(DISK, disk_free_bytes=113_900_000_000), 200 * GB), (
        "never more than there is"
    )
    assert refusal(DISK, 9 * GB) == "", "what is too much moves to other machines"
    assert "too small" in refusal(UNKNOWN, CAPACITY_BYTES_MIN - 1)
