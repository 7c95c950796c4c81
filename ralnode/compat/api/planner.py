"""Runs a planner of the first release.

Such a planner says only what one node wants, and nodes no longer tell each other what they hold. So the adapter plans
for every node and numbers the copies of each block. The status checks those numbers against the nodes' reports, as
for any planner: nodes that plan differently are never called healthy unless every copy exists.
"""

from __future__ import annotations

import inspect
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from ralnode.api.mixing import draws, node_salt
from ralnode.api.model import Blocks, NodeId, Plan, PlanNode, View
from ralnode.compat.api.views import Layout, SourcePlan, SourceView

ROUNDS_MAX: Final = 200
"""The most rounds of planning; the last round's plans count. A planner that takes 2 % of its space in each round needs
a quarter of them.
"""
_RANK_MAX: Final = 254


@dataclass(frozen=True, slots=True)
class Solution:
    """The plans of all nodes for one view."""

    view: View
    layout: Layout
    shown: SourceView
    plans: Mapping[NodeId, SourcePlan]
    owners: npt.NDArray[np.int16]


class PlannerAdapter:
    """A wrapper that makes a `Planner` of an old planner, which is recognised by its attribute `needs_holdings`."""

    needs_files = True
    reuses_plans = True
    """The plans of all nodes are computed together, so only the first plan for a view takes as long as on a real
    node.
    """

    def __init__(self, planner: Any) -> None:
        self.planner = planner
        self.name: str = planner.name
        self.version: int = planner.version
        self._last: Solution | None = None

    def plan(self, view: View) -> Plan:
        solution = self.solve(view)
        if solution is None:
            ported: Plan = self.planner.plan(view)
            return ported
        me = next((position for position, node in enumerate(view.nodes) if node.id == view.me), len(view.nodes))
        mine = np.zeros(len(view.blocks), np.uint8)
        for rank, owners in enumerate(solution.owners, 1):
            mine[owners == me] = min(rank, _RANK_MAX)
        return Plan(mine, solution.owners)

    def solve(self, view: View) -> Solution | None:
        """Plan for all nodes. Return None if the planner answers with `Plan.mine`, and so needs no adapter.

        If `needs_holdings` is true, the nodes start empty and plan in turn until nothing changes. Each is assumed to
        hold what it wanted in its last turn.
        """
        last = self._last
        if last and last.view.blocks is view.blocks and last.view.files is view.files and last.view.nodes == view.nodes:
            return last
        layout = Layout(view)
        interior_bytes = sum(source.interior_bytes for source in layout.sources)  # an old planner subtracts these
        nodes = tuple(replace(node, room_bytes=node.room_bytes + interior_bytes) for node in view.nodes)
        shown = SourceView(view.me, nodes, layout.sources, {}, view.blocks)
        plans: dict[NodeId, SourcePlan] = {}
        for _ in range(ROUNDS_MAX):
            before = shown.holdings
            for node in nodes:
                plan = self.planner.plan(replace(shown, me=node.id))
                if not isinstance(plan, SourcePlan):
                    return None
                plans[node.id] = plan
                if self.planner.needs_holdings:
                    shown = replace(shown, holdings={**shown.holdings, node.id: plan.want})
            if shown.holdings == before:
                break
        self._last = solution = Solution(view, layout, shown, plans, _owners(view, layout, plans))
        return solution


class ExplainingAdapter(PlannerAdapter):
    """A `PlannerAdapter` that also implements `ExplainingPlanner`."""

    def explain(self, view: View, block: int) -> Sequence[str]:
        solution = self.solve(view)
        if solution is None or len(inspect.signature(self.planner.explain).parameters) == 2:
            return list(self.planner.explain(view, block))
        return list(self.planner.explain(replace(solution.shown, me=view.me), *solution.layout.locate(block)))


def _owners(view: View, layout: Layout, plans: Mapping[NodeId, SourcePlan]) -> npt.NDArray[np.int16]:
    """Number the copies of each block, urgent ones first, as `Plan.owners`."""
    kept = [_fitted(view.blocks, node, layout.mask(plans[node.id].want)) for node in view.nodes]
    urgent = [layout.mask(plans[node.id].urgent) for node in view.nodes]
    counts = np.zeros(len(view.blocks), np.int16)
    owners = np.full((int(sum(kept, counts).max(initial=1)), len(counts)), -1, np.int16)
    for is_urgent in (True, False):
        for position, mask in enumerate(kept):
            rows = np.flatnonzero(mask & (urgent[position] == is_urgent))
            owners[counts[rows], rows] = position
            counts[rows] += 1
    return owners


def _fitted(blocks: Blocks, node: PlanNode, wanted: npt.NDArray[np.bool_]) -> npt.NDArray[np.bool_]:
    """Return the mask `wanted` without the blocks that exceed the node's space, dropping the lowest priority first. Old
    planners can exceed it because they know only the mean size of blocks.
    """
    if int(blocks.sizes[wanted].sum(dtype=np.int64)) > node.room_bytes:
        rows = np.flatnonzero(wanted)
        drawn = draws(blocks.keys[rows], np.uint64(node_salt(node.id)))
        rows = rows[np.lexsort((drawn, -blocks.priority[rows].astype(np.int16)))]
        wanted[rows[np.cumsum(blocks.sizes[rows], dtype=np.int64) > node.room_bytes]] = False
    return wanted
