"""`PlannerSwitch` carries out the engine's effects that concern the planner. It replaces the planner of a running node
when the pool's choice changes; engine/placement/changeover.py describes the steps.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from ralnode.api import NotFoundError, Planner, PluginError
from ralnode.core.loop.planner_thread import PlannerThread
from ralnode.core.plugins.host import Offer
from ralnode.core.plugins.planners import planner_label
from ralnode.core.plugins.selection import Chosen
from ralnode.engine.cluster.planner_records import MISSING, PINNED
from ralnode.engine.events import ComputePlan, LoadPlanner, PlannerLoaded
from ralnode.util import planner_flags

if TYPE_CHECKING:
    from ralnode.node.node import Node


class PlannerSwitch:
    def __init__(self, node: Node) -> None:
        self._node = node
        self._thread = PlannerThread(node.planner, node.inbox, node.tasks, node.log_event)
        self._configured = node.chosen.one("planner"), node.planner
        """The planner with which the node has started. It stands in for a missing one, so that new files get copies."""
        self._latest: LoadPlanner | None = None

    def begin_plan(self, effect: ComputePlan) -> None:
        self._thread.begin(effect)

    def begin_load(self, effect: LoadPlanner) -> None:
        self._latest = effect
        self._node.tasks.spawn("load planner", self._load(effect))

    async def _load(self, effect: LoadPlanner) -> None:
        node = self._node
        offer, planner, obstacle = await self._planner_for(effect.name)
        if effect is not self._latest:
            return
        node.planner = planner
        node.chosen = Chosen({**node.chosen.by_role, "planner": (offer,)})
        node.push_targets.use(planner)
        self._thread = PlannerThread(planner, node.inbox, node.tasks, node.log_event)  # the former thread may hang
        options_digest = node.planners.options_digest(offer.provider.name)
        code_digest = node.planners.code_digest(offer.provider.name)
        needs_files = planner_flags.needs_files(planner)
        node.core_loop.turn([PlannerLoaded(planner_label(planner), options_digest, needs_files, obstacle, code_digest)])

    async def _planner_for(self, chosen: str) -> tuple[Offer, Planner, str]:
        """Return the planner to run under the pool's choice, and the obstacle if it is not the chosen one."""
        planners = self._node.planners
        name = planners.pin or chosen
        try:
            planner = await planners.build(name)
        except (NotFoundError, PluginError) as error:
            self._node.log_event("error", f"{error}; {self._configured[0].provider.name} stands in for it")
            return *self._configured, MISSING
        return planners.offers[name], planner, "" if name == chosen else PINNED
