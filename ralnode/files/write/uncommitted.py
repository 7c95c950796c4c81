"""Tracks which blocks open transactions need, so that aborting one write does not discard a block that another has also
stored.

Each `WriteTransaction` adds its blocks before it stores them, and removes them when it ends. `Committer.discard` skips
the blocks that are still needed.
"""

from __future__ import annotations

from typing import Final

import numpy as np

from ralnode.api import Keys
from ralnode.engine.blockmap.key_sets import Flags

_SLOTS: Final = 2**20
"""The number of counters, which take 4 MiB. Blocks that share a counter all count as needed while one of them is.

If a write is aborted while others have 100 GiB open, a tenth of its blocks therefore stays staged for a day.
"""


class UncommittedBlocks:
    """A counting filter over short keys. It may report an unneeded block as needed, but never the reverse."""

    def __init__(self) -> None:
        self._counts = np.zeros(_SLOTS, np.uint32)

    def add(self, keys: Keys) -> None:
        """Count blocks as needed. Call it before they are stored."""
        np.add.at(self._counts, keys % _SLOTS, 1)

    def remove(self, keys: Keys) -> None:
        """Undo `add` for these blocks."""
        np.subtract.at(self._counts, keys % _SLOTS, 1)

    def remove_all(self, other: UncommittedBlocks) -> None:
        """Undo `add` for all blocks that another filter has counted too."""
        self._counts -= other._counts

    def are_needed(self, keys: Keys) -> Flags:
        """Tell for each block whether an open transaction may need it."""
        needed: Flags = self._counts[keys % _SLOTS] > 0
        return needed
