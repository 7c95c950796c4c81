"""The planner role: a pure function of the view. No IO, no clock, no random numbers."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol, runtime_checkable

from ralnode.api.model import Demand, Plan, PlanNode, View


class Planner(Protocol):
    """`plan` is a pure function of the view: no IO, no clock, no random numbers, bounded time (5 s). Called in a thread.

    Contract suite: `ralnode.testing.planner_contract`.
    """

    name: str
    version: int

    def plan(self, view: View) -> Plan: ...


@runtime_checkable
class ExplainingPlanner(Protocol):
    """A planner that can also say why; optional."""

    def explain(self, view: View, block: int) -> Sequence[str]:
        """Lines for `ralnode plan --why NAME INDEX`: to which nodes this block of the view goes, and why."""
        ...


@runtime_checkable
class ScalingPlanner(Protocol):
    """A planner whose cost in a large pool follows what has changed; optional. Others are called less often there."""

    def rule_for(self, nodes: tuple[PlanNode, ...], demand: Demand) -> Planner | None:
        """Return a planner that places each block by its key, copies and priority alone; None if there is none. Pure.

        `demand` is rounded up. The rule is given any part of the blocks, and must name `Plan.owners`, on distinct machines.
        While it equals (`==`) the last one, no block is placed again. Where it overfills a node, or leaves out copies for
        which there is room, `plan` is used.
        """
        ...
