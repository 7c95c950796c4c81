"""Counts the open transactions that need each block, so that aborting one does not take a block from another."""

from __future__ import annotations

from typing import Final

import numpy as np

from ralnode.api import Keys
from ralnode.engine.blockmap.key_sets import Flags

_SLOTS: Final = 2**20
"""4 MiB. Blocks that share a slot count as needed while one of them is: of a write that is aborted beside open ones of
100 GiB, a tenth of the blocks stays for a day."""


class UncommittedBlocks:
    """A counting filter over short keys. It may call a block needed that is not, never the reverse."""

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
        needed: Flags = self._counts[keys % _SLOTS] > 0
        return needed
