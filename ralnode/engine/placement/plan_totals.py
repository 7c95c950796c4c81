"""Checksums over a plan, by which nodes verify that every replica has a place without exchanging lists of blocks.

For each rank (first replica, second replica, ...) a node sums the hashed short keys of its share, and reports the sums
in its node record. If the sums of all nodes add up to the sums over all blocks, every replica is planned.
engine/health/replica_reports.py makes that comparison.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import zip_longest
from typing import Final, NamedTuple

import numpy as np

from ralnode.api import Blocks, Keys, Plan
from ralnode.api.measures import wanted_bytes
from ralnode.engine.blockmap.block_rows import UNRANKED

_MIX: Final = np.uint64(0x9E3779B97F4A7C15)
_SUM_MASK: Final = (1 << 63) - 1
"""The mask that keeps a sum within the 63 bits that a number in a node record may have."""


class Totals(NamedTuple):
    """The checksums and sizes of a plan, or of one shard of it."""

    sums: tuple[int, ...]
    """The checksum of this node's share for each rank, as published in `Report.sums`."""
    whole_sums: tuple[int, ...]
    """The total that all nodes' sums reach when every block has all its replicas, or one on every machine."""
    whole_bytes: int
    """The size of all the replicas that `whole_sums` counts."""
    is_crowded: bool = False
    """Whether some block lacks a replica because the planner gives it to several nodes of one machine."""
    loads: tuple[int, ...] = ()
    """The bytes given to each node. Only a plan made by a rule fills this in."""


NO_TOTALS: Final = Totals((), (), 0)


def totals_of(blocks: Blocks, machine_count: int, plan: Plan) -> Totals:
    """Compute a plan's totals. This is slow with millions of blocks, so call it in the planner's thread."""
    mixed, ranks = _mixed(blocks.keys), plan.mine
    most = int(ranks.max(initial=0))
    if 0 < most < UNRANKED:  # copies beyond those asked for do not have to add up
        ranks = ranks * (ranks <= blocks.copies)
        most = int(ranks.max(initial=1))
    sums = () if most == UNRANKED else tuple(_sum(mixed * (ranks == rank)) for rank in range(1, most + 1))
    copies = np.minimum(blocks.copies, min(machine_count, UNRANKED))
    whole = tuple(_sum(mixed * (copies >= rank)) for rank in range(1, int(copies.max(initial=0)) + 1))
    return Totals(sums, whole, wanted_bytes(blocks, min(machine_count, UNRANKED)))


def add_totals(parts: Sequence[Totals]) -> Totals:
    """Return the totals of a plan from those of its parts."""
    sums, whole_sums, whole_bytes, is_crowded, loads = zip(NO_TOTALS, *parts, strict=True)
    return Totals(add_sums(sums), add_sums(whole_sums), sum(whole_bytes), any(is_crowded), add_sums(loads))


def add_sums(each: Iterable[Sequence[int]]) -> tuple[int, ...]:
    """Add lists of checksums rank by rank. The lists may differ in length."""
    return tuple(sum(values) & _SUM_MASK for values in zip_longest(*each, fillvalue=0))


def _mixed(keys: Keys) -> Keys:
    """Hash the keys, so that small differences between keys do not cancel out in a sum."""
    mixed = keys * _MIX
    mixed ^= mixed >> np.uint64(32)
    mixed *= _MIX
    return mixed


def _sum(mixed: Keys) -> int:
    return int(mixed.sum(dtype=np.uint64)) & _SUM_MASK
