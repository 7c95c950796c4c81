"""Compressed forms of the block table's columns, which `Rows.compact` chooses to save memory. Indexing a compressed
column gives a plain array.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from math import prod
from typing import Any, Final, TypeAlias

import numpy as np
import numpy.typing as npt

Array: TypeAlias = npt.NDArray[Any]

_SAMPLE_COUNT: Final = 256
_CODE_COUNT: Final = 256
_COMBINATIONS_MAX: Final = 65_536
"""The most combinations that the columns' ranges may span. Those that occur are found with one counter for each."""


@dataclass(frozen=True, slots=True, eq=False)
class SparseColumn:
    """A column that stores its usual value once, and the other values with their indexes."""

    length: int
    usual: int
    indexes: Array
    values: Array

    def __getitem__(self, chosen: Array | slice) -> Array:
        column = np.full(self.length, self.usual, self.values.dtype)
        column[self.indexes] = self.values
        return column[chosen]


@dataclass(frozen=True, slots=True, eq=False)
class CodedColumn:
    """A dictionary-encoded column. Several columns share their `codes`."""

    codes: npt.NDArray[np.uint8]
    values: Array

    def __getitem__(self, chosen: Array | slice) -> Array:
        return self.values.take(self.codes[chosen])


Column: TypeAlias = Array | SparseColumn | CodedColumn


def value_at(column: Column, at: int) -> int:
    return int(column.item(at) if isinstance(column, np.ndarray) else column[np.array([at])][0])


def plain(column: Column) -> Array:
    return column if isinstance(column, np.ndarray) else column[:]


def constant_if_equal(column: Array) -> Array:
    """Return an array that takes no memory if all values are equal."""
    if len(column) > 1 and column.strides[0] and column.min() == column.max():
        return np.broadcast_to(column[0], len(column))
    return column


def sparse_if_smaller(column: Column) -> Column:
    """Return the column in the form that takes less memory. Its first values must be typical of all."""
    if not isinstance(column, np.ndarray) or not len(column):
        return column
    found, counts = np.unique(column[:_SAMPLE_COUNT], return_counts=True)
    usual = int(found[counts.argmax()])
    at = np.flatnonzero(column != usual)
    if 2 * len(at) > len(column):
        return column
    return SparseColumn(len(column), usual, at.astype(np.min_scalar_type(len(column) - 1)), column[at])


def coded_if_few(columns: Sequence[Column]) -> Sequence[Column]:
    """Return columns of small integers in one byte a row for all, if they have few enough combinations."""
    if len(columns) < 2 or all(isinstance(each, CodedColumn) for each in columns):
        return columns
    arrays = [plain(each) for each in columns]
    lows = [int(each.min(initial=0)) for each in arrays]
    spans = [int(each.max(initial=0)) - low + 1 for each, low in zip(arrays, lows, strict=True)]
    if prod(spans) > _COMBINATIONS_MAX:
        return arrays
    combined = np.zeros(len(arrays[0]), np.intp)
    for each, low, span in zip(arrays, lows, spans, strict=True):
        combined *= span
        combined += each
        combined -= low
    if len(used := np.flatnonzero(np.bincount(combined))) > _CODE_COUNT:
        return arrays
    code_of = np.zeros(prod(spans), np.uint8)
    code_of[used] = np.arange(len(used))
    codes, found = code_of.take(combined), zip(arrays, lows, np.unravel_index(used, spans), strict=True)
    return [CodedColumn(codes, (values + low).astype(each.dtype)) for each, low, values in found]
