"""Sums over a plan, by which nodes find that every copy has a place without telling each other their blocks. Pure."""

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
"""Sums are told in records, whose numbers have 63 bits."""


class Totals(NamedTuple):
    """Of a plan as it was made, or of a part of it; see `Report.sums`."""

    sums: tuple[int, ...]
    """What it gives this node."""
    whole_sums: tuple[int, ...]
    """What the sums of all nodes come to when every block has all its copies, or one on every node."""
    whole_bytes: int
    """What all those copies take."""
    is_crowded: bool = False
    """Some blocks lack a copy because the planner gives them to several nodes of one machine."""
    loads: tuple[int, ...] = ()
    """Bytes that it gives each node; only of a plan by a rule."""


NO_TOTALS: Final = Totals((), (), 0)


def totals_of(blocks: Blocks, machine_count: int, plan: Plan) -> Totals:
    """For whoever runs a planner, in the same thread: with millions of blocks this takes a while."""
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
    """Rank by rank; nodes may tell of fewer ranks than others."""
    return tuple(sum(values) & _SUM_MASK for values in zip_longest(*each, fillvalue=0))


def _mixed(keys: Keys) -> Keys:
    """Mix the keys, so that those which differ in a few bits do not stand for each other."""
    mixed = keys * _MIX
    mixed ^= mixed >> np.uint64(32)
    mixed *= _MIX
    return mixed


def _sum(mixed: Keys) -> int:
    return int(mixed.sum(dtype=np.uint64)) & _SUM_MASK
