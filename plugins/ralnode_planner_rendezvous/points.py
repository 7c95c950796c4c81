"""What a plan is solved on: all blocks, as long as they are few enough (then the result is exact to the byte), else a sample of
them that weighs as much, so that solving costs the same for any number of blocks."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Final, NamedTuple

import numpy as np
import numpy.typing as npt

from ralnode.api import Blocks, Keys
from ralnode.api.mixing import mixed
from ralnode.api.planning import BATCH_BLOCKS
from ralnode_planner_rendezvous.nodes import Nodes
from ralnode_planner_rendezvous.phases import Kinds

_POINTS_MAX: Final = 1 << 20
_POINTS_MIN: Final = 1 << 16
_PAIRS: Final = 1 << 23
"""Points times nodes: what a core works through in about 0.1 s per copy."""

_SYNTHETIC_POINTS: Final = 1 << 18
"""Solving on so many takes 20 MB, and a node with a quarter of the pool holds back 0.8 % of its room."""
_CLASS_POINTS_MIN: Final = 256

_RESERVE_PARTS: Final = 32
"""At most one part in 32 of a node's room is held back because a sample errs."""


class Points(NamedTuple):
    """An element per block, but for `rooms`, which has the bytes that each node can take."""

    keys: Keys
    weights: npt.NDArray[np.int64]
    kinds: Kinds
    rooms: npt.NDArray[np.int64]
    is_exact: bool


def points_max(node_count: int) -> int:
    """2^20 up to 8 nodes, halved with each doubling of their number, 2^16 from 65 nodes on."""
    return max(_POINTS_MIN, min(_POINTS_MAX, _PAIRS >> max(0, node_count - 1).bit_length()))


def chosen(blocks: Blocks, kinds: Kinds, rows: npt.NDArray[np.int64] | slice, rooms: npt.NDArray[np.int64]) -> Points:
    """The blocks at these positions, each for itself."""
    return Points(blocks.keys[rows], blocks.sizes[rows].astype(np.int64), kinds[rows], rooms, is_exact=True)


def sample(blocks: Blocks, kinds: Kinds, nodes: Nodes) -> Points:
    """Drawn by the blocks' keys alone, so that one block more or less changes hardly anything for the others. Every node keeps
    back three standard deviations of what it would get too much, since the sample is not the whole."""
    shift = (len(blocks) // points_max(len(nodes))).bit_length()
    rows = [
        start + np.flatnonzero(mixed(blocks.keys[start : start + BATCH_BLOCKS]) >> np.uint64(64 - shift) == 0)
        for start in range(0, len(blocks), BATCH_BLOCKS)
    ]
    found = chosen(blocks, kinds, np.concatenate(rows), nodes.rooms)
    return _standing_for_more(found.keys, found.weights << shift, found.kinds, nodes)


def synthetic(classes: Blocks, sizes: Sequence[int], kinds: Kinds, nodes: Nodes) -> Points:
    """Invent blocks that weigh as much as a pool's: `sizes` bytes that are like each of `classes`, whose keys are seeds."""
    count, total_bytes = min(_SYNTHETIC_POINTS, points_max(len(nodes))), sum(sizes)
    counts = [max(_CLASS_POINTS_MIN, count * size_bytes // total_bytes) for size_bytes in sizes]
    keys = [seed + np.arange(each, dtype=np.uint64) for seed, each in zip(classes.keys, counts, strict=True)]
    weights = np.array([-(-size_bytes // each) for size_bytes, each in zip(sizes, counts, strict=True)], np.int64)
    return _standing_for_more(mixed(np.concatenate(keys)), np.repeat(weights, counts), np.repeat(kinds, counts), nodes)


def _standing_for_more(keys: Keys, weights: npt.NDArray[np.int64], kinds: Kinds, nodes: Nodes) -> Points:
    mean_weight = int(weights.sum()) // max(1, len(weights)) + 1
    reserves = [
        min(room // _RESERVE_PARTS, 3 * math.isqrt(room // mean_weight) * mean_weight) for room in nodes.rooms.tolist()
    ]
    return Points(keys, weights, kinds, nodes.rooms - np.array(reserves, dtype=np.int64), is_exact=False)
