"""Numbers the copies in the plan of any planner, so that the nodes' reports add up (engine/health/replica_reports.py). Pure, but slow: for the planner's thread.

A plan is a function of the view, so each node can work out the share of every other one.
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
"""The rank of a copy on a machine that has one already."""


def ranked(view: View, plan: Plan, plan_for: Callable[[View], Plan] | None) -> tuple[Plan, Totals]:
    """Return the plan with one copy of each rank, each on another machine, and its totals. Every node keeps its share.

    `plan_for` runs the planner; None if it promises such ranks itself.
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
    """Count copies in the order of the planner's ranks. Also tell whether one that is needed is beside another."""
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
