"""The planner role, which decides which nodes keep each block.

Every node runs the planner on the same `View` and must get a matching plan. So a planner is a pure function, without
IO, clock or random numbers.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol, runtime_checkable

from ralnode.api.model import Demand, Plan, PlanNode, View


class Planner(Protocol):
    """A placement algorithm. The node calls `plan` in a thread, and it must be pure and return within 5 seconds.

    The contract suite is `ralnode.testing.planner_contract`.
    """

    name: str
    version: int

    def plan(self, view: View) -> Plan: ...


@runtime_checkable
class ExplainingPlanner(Protocol):
    """An optional extension of `Planner` that explains its placements."""

    def explain(self, view: View, block: int) -> Sequence[str]:
        """Return lines for `ralnode plan --why NAME INDEX` that say where this block of the view goes, and why."""
        ...


@runtime_checkable
class ScalingPlanner(Protocol):
    """An optional extension of `Planner` for incremental plans. In a large pool, other planners are called less
    often.
    """

    def rule_for(self, nodes: tuple[PlanNode, ...], demand: Demand) -> Planner | None:
        """Return a rule: a planner that places each block by its key, group, copies and priority alone. Return None if
        there is none.

        This must be pure. `demand` is rounded up. The rule may be given any subset of the blocks, and must fill
        `Plan.owners` with distinct machines. While it equals (`==`) the previous rule, no block is placed again. If it
        overfills a node, or leaves out replicas for which there is space, `plan` is used instead.

        A planner that sets `needs_group_bytes = True` gets the exact `demand.group_bytes`, and is asked for every plan.
        """
        ...
