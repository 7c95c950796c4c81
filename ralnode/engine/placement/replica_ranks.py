"""`ranked` numbers the replicas (first, second, ...) in the plan of a planner that does not rank them by host itself.
The checksums of plan_totals.py add up only if each block has one replica of each rank.

A plan is a function of the view, so this node can compute every other node's share. That is slow, and
plan_computation.py calls it in the planner's thread.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Final

import numpy as np

from ralnode.api import Plan, View
from ralnode.api.measures import host_numbers
from ralnode.engine.blockmap.block_rows import UNRANKED, States
from ralnode.engine.placement.plan_totals import Totals, totals_of

_SURPLUS: Final = UNRANKED - 1
"""The rank of a replica that does not count: its machine has one already, or the block has enough."""


def ranked(view: View, plan: Plan, plan_for: Callable[[View], Plan] | None) -> tuple[Plan, Totals]:
    """Return the plan with one replica of each rank, each on a different machine, and its totals. No node's share
    changes.

    `plan_for` runs the planner for another node's view. It is None if the planner promises such ranks itself.
    """
    hosts = host_numbers(view.nodes)
    host_count = len(set(hosts))
    is_plain = plan.owners is not None and host_count == len(hosts) and not (plan.mine == UNRANKED).any()
    if plan_for is None or is_plain or not hosts:
        return plan, totals_of(view.blocks, host_count, plan)
    shares = [_share(view, plan, place, plan_for) for place in range(len(hosts))]
    plan, is_crowded = _number(view, plan, shares, hosts)
    return plan, totals_of(view.blocks, host_count, plan)._replace(is_crowded=is_crowded)


def _share(view: View, plan: Plan, place: int, plan_for: Callable[[View], Plan]) -> States:
    """Return the rank that the node at position `place` has for each block, or 0 where it does not hold the block."""
    node = view.nodes[place].id
    if node != view.me and plan.owners is None:
        return plan_for(replace(view, me=node)).mine.astype(np.uint8)
    if plan.owners is None:
        return plan.mine.astype(np.uint8)
    share = np.zeros(len(view.blocks), np.uint8)
    for rank, owners in enumerate(plan.owners, 1):
        share[owners == place] = min(rank, _SURPLUS)
    return share


def _number(view: View, plan: Plan, shares: Sequence[States], hosts: Sequence[int]) -> tuple[Plan, bool]:
    """Renumber the replicas in the order of the planner's ranks. Also tell whether some block lacks a replica because
    two share a machine.
    """
    wanted = np.minimum(view.blocks.copies, min(len(set(hosts)), _SURPLUS - 1))
    owners = np.full((int(wanted.max(initial=1)), len(wanted)), -1, np.int16)
    counts, is_doubled = np.zeros(len(wanted), np.int16), np.zeros(len(wanted), bool)
    has = {host: np.zeros(len(wanted), bool) for host in hosts}
    mine = np.where(plan.mine > 0, _SURPLUS, 0).astype(np.uint8)
    turns = sorted((rank, place) for place, share in enumerate(shares) for rank in np.unique(share).tolist() if rank)
    for rank, place in turns:
        kept = shares[place] == rank
        is_doubled |= kept & has[hosts[place]]
        rows = np.flatnonzero(kept & ~has[hosts[place]] & (counts < wanted))
        has[hosts[place]] |= kept
        owners[counts[rows], rows] = place
        counts[rows] += 1
        if view.nodes[place].id == view.me:
            mine[rows] = counts[rows] * (plan.mine[rows] > 0)
    return Plan(mine, owners), bool((is_doubled & (counts < wanted)).any())
