"""`RendezvousPlanner`: view in, this node's plan out. The work is done in scheme.py and the files below it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from ralnode.api import Demand, Plan, PlanNode, View
from ralnode_planner_rendezvous.explaining import explanation
from ralnode_planner_rendezvous.rule import Rule
from ralnode_planner_rendezvous.scheme import MANY_NODES, Scheme

NAME: Final = "rendezvous"
VERSION: Final = 2
"""Raise it with every change that gives another plan for some view: nodes of different versions then say so."""


class RendezvousPlanner:
    """Every block to its nearest nodes by weighted hash, within every node's room, on distinct machines, and in distinct
    zones where possible.

    With room to spare, and up to about a million blocks (fewer with more than eight nodes), the plan is exact to the byte.
    Beyond that it is solved on a sample and mended.
    """

    name = NAME
    version = VERSION
    ranks_by_host = True

    def plan(self, view: View) -> Plan:
        return Scheme.of(view).plan_for(view)

    def rule_for(self, nodes: tuple[PlanNode, ...], demand: Demand) -> Rule | None:
        """See `ScalingPlanner`. A subclass that plans otherwise has none, nor has a pool whose nodes look up their own blocks."""
        if type(self).plan is not RendezvousPlanner.plan or len(nodes) >= MANY_NODES:
            return None
        return Rule.of(self.name, self.version, nodes, demand)

    def explain(self, view: View, block: int) -> Sequence[str]:
        return explanation(Scheme.of(view), view, block)
