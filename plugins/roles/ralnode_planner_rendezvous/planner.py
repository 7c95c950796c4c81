"""`RendezvousPlanner` implements the planner role: it turns a view of the nodes and blocks into this node's plan. It
delegates to `Scheme` for a whole plan, to `Rule` for incremental plans of a large pool, and to explainer.py for
explanations.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from ralnode.api import Demand, Plan, PlanNode, View
from ralnode_planner_rendezvous.explainer import explanation
from ralnode_planner_rendezvous.points import points_max
from ralnode_planner_rendezvous.rule import Rule
from ralnode_planner_rendezvous.scheme import MANY_NODES, Scheme

NAME: Final = "rendezvous"
VERSION: Final = 2
"""The planner's version. Raise it with every change that gives a different plan for some view, so that nodes notice the
mismatch. Groups did not raise it, because no earlier release sees a view with groups.
"""


class RendezvousPlanner:
    """Gives each block to its nearest nodes by weighted hash, within each node's room, on distinct machines, and in
    distinct zones where possible. If the blocks have groups, it keeps each group on the same nodes.

    The plan is exact to the byte if there is room to spare, or if there are few blocks: 65,536 with groups, and about a
    million without (fewer with more than eight nodes). More blocks are solved in bundles if they have groups, and
    otherwise on a sample.
    """

    name = NAME
    version = VERSION
    ranks_by_host = True
    needs_group_bytes = True

    def plan(self, view: View) -> Plan:
        return Scheme.of(view).plan_for(view)

    def rule_for(self, nodes: tuple[PlanNode, ...], demand: Demand) -> Rule | None:
        """Return a rule for this demand (`ScalingPlanner`). Return None for a subclass that overrides `plan`, and for a
        pool of `MANY_NODES` or more.
        """
        if type(self).plan is not RendezvousPlanner.plan or len(nodes) >= MANY_NODES:
            return None
        return Rule.of(self.name, self.version, nodes, demand)

    def _exact_rule_for(self, nodes: tuple[PlanNode, ...], demand: Demand) -> Rule | None:
        """Return a rule that gives the same result as `plan` unless it overfills a node, or None if there is none.

        `demand` must not be rounded. The results are equal because `plan` also lets every node accept all blocks, until
        one is overfilled. A subclass gets no exact rule, since the rule would bypass its `plan` and `explain`.
        """
        if type(self) is not RendezvousPlanner or len(nodes) >= MANY_NODES:
            return None
        if demand.block_count > points_max(len(nodes)):  # `plan` may then work on a sample
            return None
        return Rule.of(self.name, self.version, nodes, demand, is_open=True)

    def explain(self, view: View, block: int) -> Sequence[str]:
        return explanation(Scheme.of(view), view, block)
