"""`SqliteOptions` holds the settings of the configuration's `[storage.sqlite]` section. The defaults were measured with
tests/bench/bench_storage.py.
"""

from __future__ import annotations

from dataclasses import dataclass

from ralnode.api.limits import GIB, MIB


@dataclass(frozen=True, slots=True)
class SqliteOptions:
    segment_bytes: int = GIB
    """A segment is closed when the next record would make it longer. A small capacity makes it smaller."""
    group_bytes: int = 64 * MIB
    """Blocks made durable by one fsync and one commit, at most. As many more may be written meanwhile."""
    group_milliseconds: int = 0
    """The time for which an idle writer lets the first block of a group wait for company, at most 50. While it is busy,
    blocks gather anyway, so waiting only helps many tiny puts on a disk with a slow fsync.
    """
    read_threads: int = 3
    """The number of threads that read and hash blocks."""
    verified_seconds: int = 600
    """A block that was hashed so short a time ago, at reading or storing, is served without; 0 hashes every block at every
    read. The scrub, files that are stored by reference and segments that another program has changed are hashed always."""

    def __post_init__(self) -> None:
        if not 1 <= self.read_threads <= 64:
            raise ValueError(f"read_threads = {self.read_threads}: give 1 to 64")
        if not self.segment_bytes:
            raise ValueError("segment_bytes = 0: a segment without a byte holds nothing")
