"""Holds the part of `PlannerContract` (ralnode/testing/planner_contract.py) that applies only to planners of the first
release. It checks their own plans, before the adapter trims them to each node's space.
"""

from __future__ import annotations

from ralnode.api import Planner
from ralnode.compat.api.blockset import BlockSet
from ralnode.compat.api.planner import PlannerAdapter
from ralnode.compat.api.planning import planned_bytes
from ralnode.testing.planner_views import all_views


def check_source_plans(planner: Planner) -> bool:
    """Assert the rules for `want`, `urgent` and `digest`. Return False for a planner that makes no such plans."""
    for name, view in all_views():
        solution = planner.solve(view) if isinstance(planner, PlannerAdapter) else None
        if solution is None:
            return False
        assert len({plan.digest for plan in solution.plans.values()}) <= 1, f"{name}: the digest depends on who plans"
        for node in view.nodes:
            plan = solution.plans[node.id]
            wanted = planned_bytes(solution.layout.sources, plan.want)
            assert wanted <= node.room_bytes, f"{name}: wants {wanted:,} bytes and has room for {node.room_bytes:,}"
            for root, urgent in plan.urgent.items():
                assert not urgent - plan.want.get(root, BlockSet()), f"{name}: urgent blocks are not wanted"
    return True
