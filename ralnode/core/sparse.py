"""`SparseColumn`: a column in which most values are equal, as the sizes of blocks are. Pure."""

from __future__ import annotations

from typing import Any, Final, NamedTuple

import numpy as np
import numpy.typing as npt

_SAMPLE_COUNT: Final = 256


class SparseColumn(NamedTuple):
    """The usual value once, and the others with their indexes."""

    length: int
    usual: int
    indexes: npt.NDArray[np.unsignedinteger[Any]]
    values: npt.NDArray[np.uint32]

    def dense(self) -> npt.NDArray[np.uint32]:
        column = np.full(self.length, self.usual, np.uint32)
        column[self.indexes] = self.values
        return column


def sparse_if_smaller(column: npt.NDArray[np.uint32]) -> SparseColumn | npt.NDArray[np.uint32]:
    """Return the column in the form that takes less memory. Its values must be in no particular order."""
    if not len(column):
        return column
    found, counts = np.unique(column[:_SAMPLE_COUNT], return_counts=True)
    usual = int(found[counts.argmax()])
    at = np.flatnonzero(column != usual)
    if 2 * len(at) > len(column):
        return column
    return SparseColumn(len(column), usual, at.astype(np.min_scalar_type(len(column) - 1)), column[at])
