"""Measures how many bytes a source would add to the pool, by hashing it without storing anything.

The node does this for the files that it reads itself, and the command line for the files that it sends. Both go through
the blocks in order, ask admission how many bytes each would add, and sum the answers in a `Tally`.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

MEASURED_BLOCKS_MAX: Final = 4096
"""The most blocks in one request to admission."""


class Measurement(NamedTuple):
    """The real size of a write, found by hashing its source."""

    new_bytes: int
    """The size of the distinct blocks that the pool lacks."""
    changed_bytes: int
    """The size of the files that have such a block. A quota counts at least this much."""


class HashedBlock(NamedTuple):
    """A block of a source, and the file that it belongs to."""

    short_key: int
    size_bytes: int
    file_number: int
    file_bytes: int


class Tally:
    """Adds up new blocks. Each counts once, so holes, hard links and equal files add nothing after the first."""

    def __init__(self) -> None:
        self.measurement = Measurement(0, 0)
        self._counted: set[int] = set()
        self._last_file_number = -1

    def add(self, blocks: Sequence[HashedBlock], new_sizes: Sequence[int]) -> None:
        """Count blocks, which come file by file, with the bytes that each would add to the pool."""
        new_bytes, changed_bytes = self.measurement
        for block, size_bytes in zip(blocks, new_sizes, strict=True):
            if size_bytes and block.short_key not in self._counted:
                self._counted.add(block.short_key)
                new_bytes += size_bytes
                # A block that the pool has, and that only needs more copies, may be in a file that a quota counts already.
                if size_bytes >= block.size_bytes and block.file_number != self._last_file_number:
                    self._last_file_number = block.file_number
                    changed_bytes += block.file_bytes
        self.measurement = Measurement(new_bytes, changed_bytes)
