"""What planners share: a node's room, and choosing the blocks that fit. All of it is pure and exact (integers), and none of it
decides where a block belongs: that is the planner's business."""

from __future__ import annotations

from typing import Final

import numpy as np
import numpy.typing as npt

from ralnode.api.mixing import draws, node_salt
from ralnode.api.model import View
from ralnode.compat.api import restore

BATCH_BLOCKS: Final = 1 << 16
"""Blocks handled at once: 0.5 MiB per array of 64-bit numbers, which stays in the processor's cache."""

_BUCKET_BITS: Final = 16


def my_room_bytes(view: View) -> int:
    """0 when `view.me` is not among the nodes: it drains, or has not joined yet."""
    return max(0, next((node.room_bytes for node in view.nodes if node.id == view.me), 0))


def filling(view: View) -> npt.NDArray[np.bool_]:
    """Which blocks `view.me` keeps if it fills itself without regard to others: higher priorities first, within one priority
    the lowest draws with its id."""
    chosen = np.zeros(len(view.blocks), dtype=bool)
    left_bytes, salt = my_room_bytes(view), node_salt(view.me)
    for priority in np.unique(view.blocks.priority)[::-1]:
        rows = np.flatnonzero(view.blocks.priority == priority)
        taken = rows[lowest(draws(view.blocks.keys[rows], np.uint64(salt)), view.blocks.sizes[rows], left_bytes)]
        chosen[taken] = True
        left_bytes -= int(view.blocks.sizes[taken].sum(dtype=np.int64))
    return chosen


def lowest(drawn: npt.NDArray[np.uint64], sizes: npt.NDArray[np.uint32], room_bytes: int) -> npt.NDArray[np.bool_]:
    """Those with the lowest draws, up to the first that exceeds the room. Sorts only the blocks around the last one."""
    buckets = (drawn >> np.uint64(64 - _BUCKET_BITS)).view(np.int64)
    full = np.bincount(buckets, sizes, 1 << _BUCKET_BITS).cumsum()  # whole numbers below 2^53: exact
    last = int(np.searchsorted(full, room_bytes, side="right"))
    chosen: npt.NDArray[np.bool_] = buckets < last
    around = np.flatnonzero(buckets == last)
    around = around[np.argsort(drawn[around], kind="stable")]
    filled = np.cumsum(sizes[around], dtype=np.int64) + (int(full[last - 1]) if last else 0)
    chosen[around[filled <= room_bytes]] = True
    return chosen


restore(__name__)
