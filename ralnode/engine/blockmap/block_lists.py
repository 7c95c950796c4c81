"""The block lists of contents: `Leaves` for one content, and `BlockLists` for many. The shell reads them from the store
or from its list cache, and the engine puts them into the block table.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import chain, compress
from typing import NamedTuple

import numpy as np
import numpy.typing as npt

from ralnode.api import Keys, Root
from ralnode.engine.blockmap.key_sets import NO_KEYS, Flags

Counts = npt.NDArray[np.uint32]


class Leaves(NamedTuple):
    """The distinct blocks without links of one file or folder, ascending by key."""

    keys: Keys
    sizes: npt.NDArray[np.uint32]

    @classmethod
    def of(cls, keys: Keys, sizes: npt.NDArray[np.uint32]) -> Leaves:
        """Build the leaves from arrays in any order, with repeats. A million blocks take a tenth of a second."""
        keys, first = np.unique(keys, return_index=True)
        return cls(keys, np.maximum(sizes[first], 1).astype(np.uint32))


class BlockLists(NamedTuple):
    """The lists of many contents in flat arrays: the leaves of the first root, then those of the second, and so on. The
    interior nodes are laid out in the same way.
    """

    roots: Sequence[Root]
    leaf_counts: Counts
    interior_counts: Counts
    sizes: npt.NDArray[np.uint32]
    keys: Keys
    interior: Keys

    @classmethod
    def of(cls, files: Sequence[tuple[Root, Leaves, Keys]]) -> BlockLists:
        """Join the lists of single files: root, leaves, interior nodes."""
        return cls(
            [root for root, _, _ in files],
            np.array([len(leaves.keys) for _, leaves, _ in files], np.uint32),
            np.array([len(interior) for _, _, interior in files], np.uint32),
            np.concatenate([np.empty(0, np.uint32), *(leaves.sizes for _, leaves, _ in files)]),
            np.concatenate([NO_KEYS, *(leaves.keys for _, leaves, _ in files)]),
            np.concatenate([NO_KEYS, *(interior for _, _, interior in files)]),
        )

    @classmethod
    def joined(cls, parts: Sequence[BlockLists]) -> BlockLists:
        """Concatenate one or more parts."""
        if len(parts) == 1:
            return parts[0]
        roots, *columns = zip(*parts, strict=True)
        return cls(list(chain.from_iterable(roots)), *map(np.concatenate, columns))

    def only(self, chosen: Flags) -> BlockLists:
        """Return the lists of the chosen roots."""
        if chosen.all():
            return self
        leaves, interior = np.repeat(chosen, self.leaf_counts), np.repeat(chosen, self.interior_counts)
        return BlockLists(
            list(compress(self.roots, chosen.tolist())), self.leaf_counts[chosen], self.interior_counts[chosen],
            self.sizes[leaves], self.keys[leaves], self.interior[interior],
        )  # fmt: skip
