"""`SqliteOptions` holds the settings of the configuration's `[storage.sqlite]` section. The defaults were measured with
tests/bench/bench_storage.py.
"""

from __future__ import annotations

from dataclasses import dataclass

from ralnode.api.limits import GIB, MIB


@dataclass(frozen=True, slots=True)
class SqliteOptions:
    segment_bytes: int = GIB
    """A segment, which is one file of blocks, grows to at most this size. A small node uses smaller segments."""
    group_bytes: int = 64 * MIB
    """One fsync and one commit make at most this many bytes durable. As many again may be written meanwhile."""
    group_milliseconds: int = 0
    """An idle store waits this long, at most 50, for more blocks before it commits the first one. Waiting helps only
    with many tiny writes to a disk whose fsync is slow.
    """
    read_threads: int = 3
    """This many threads read and hash blocks."""
    verified_seconds: int = 600
    """With 0, every read checks each block's hash. With any larger number, a read of a large block checks its checksum
    instead, which is much cheaper. The size of that number makes no difference.
    """

    def __post_init__(self) -> None:
        if not 1 <= self.read_threads <= 64:
            raise ValueError(f"read_threads = {self.read_threads}: give 1 to 64")
        if not self.segment_bytes:
            raise ValueError("segment_bytes = 0: a segment without a byte holds nothing")
