"""Runs the planner plugin in a thread, and protects the node from a planner that hangs, raises or returns a malformed
plan.

The engine asks for a plan with the effect `ComputePlan`. It always gets a `PlanComputed` event back, with the plan or
the reason for the failure.
"""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

import numpy as np

from ralnode.api import Plan, Planner, View
from ralnode.core.limits import PLAN_SECONDS_BUDGET, PLAN_SECONDS_MAX
from ralnode.core.loop.inbox import Inbox
from ralnode.core.loop.tasks import Tasks
from ralnode.engine.events import ComputePlan, PlanComputed
from ralnode.engine.placement.plan_computation import place

_BUDGET_BLOCKS: Final = 1_000_000
"""The number of blocks that the planner's budget and time limit cover. For a larger pool, both grow in proportion."""


@dataclass(eq=False)
class PlannerThread:
    """Computes one plan at a time. A thread that times out is abandoned, and further plans fail until it has ended."""

    planner: Planner
    inbox: Inbox
    tasks: Tasks
    log_event: Callable[[str, str], None]
    budget_seconds: float = PLAN_SECONDS_BUDGET
    seconds_max: float = PLAN_SECONDS_MAX

    def __post_init__(self) -> None:
        self._thread: threading.Thread | None = None

    def begin(self, effect: ComputePlan) -> None:
        """Start computing the plan in the background."""
        self.tasks.spawn("plan", self._plan(effect))

    async def _plan(self, effect: ComputePlan) -> None:
        if self._thread is not None and self._thread.is_alive():
            reason = "it is still busy with an earlier view"
            await self.inbox.put(PlanComputed(effect.epoch, None, 0.0, reason))
            return
        size_factor = max(1, effect.task.snapshot.demand.block_count / _BUDGET_BLOCKS)
        budget_seconds = self.budget_seconds * size_factor
        limit_seconds = self.seconds_max * size_factor
        # The warning comes at a small pool's time limit, but never within the budget.
        overdue_seconds = max(self.seconds_max, budget_seconds)
        try:
            async with asyncio.timeout(limit_seconds):
                answer = self._in_thread(effect)
                await self._warn_if_overdue(answer, overdue_seconds)
                outcome = await answer
            self._thread = None  # it has answered, but may stay alive for a moment
        except TimeoutError:
            outcome = PlanComputed(effect.epoch, None, limit_seconds, f"no plan within {limit_seconds:.0f} s")
        if outcome.outcome is not None and outcome.seconds > budget_seconds:
            self.log_event(
                "warning", f"the planner took {outcome.seconds:.1f} s of the {budget_seconds:.0f} s it may take"
            )
        await self.inbox.put(outcome)

    async def _warn_if_overdue(self, answer: asyncio.Future[PlanComputed], seconds: float) -> None:
        """Warn if the plan takes longer than `seconds`. A hung planner could otherwise go unnoticed for an hour."""
        await asyncio.wait([answer], timeout=seconds)
        if not answer.done():
            self.log_event(
                "warning", f"the planner is still busy after {seconds:.0f} s; copying and erasing may wait for it"
            )

    def _in_thread(self, effect: ComputePlan) -> asyncio.Future[PlanComputed]:
        """Run the planner in a new daemon thread. A pooled thread would keep the process from exiting if the planner
        hung.
        """
        loop = asyncio.get_running_loop()
        done: asyncio.Future[PlanComputed] = loop.create_future()

        def work() -> None:
            outcome = _call(self.planner, effect)
            try:
                loop.call_soon_threadsafe(_settle, done, outcome)
            except RuntimeError:  # the loop is closed: the node has stopped without us
                return

        self._thread = threading.Thread(target=work, name="planner", daemon=True)
        self._thread.start()
        return done


def _settle(done: asyncio.Future[PlanComputed], outcome: PlanComputed) -> None:
    if not done.done():
        done.set_result(outcome)


class BadPlanError(Exception):
    """The planner's answer cannot be used."""


def checked_plan(planner: Planner, view: View) -> Plan:
    """Run a planner, and raise BadPlanError if its answer is malformed."""
    plan = planner.plan(view)
    if reason := _plan_defect(plan, view):
        raise BadPlanError(reason)
    return plan


def _call(planner: Planner, effect: ComputePlan) -> PlanComputed:
    """Compute and time the plan. Report any exception or malformed plan as a failure instead of raising."""
    began = time.monotonic()
    try:
        outcome = place(planner, effect.view, effect.task, checked_plan)
    except BaseException as error:  # a planner may call sys.exit(); the node lives on
        reason = str(error) if isinstance(error, BadPlanError) else f"{type(error).__name__}: {error}"
        return PlanComputed(effect.epoch, None, time.monotonic() - began, reason)
    return PlanComputed(effect.epoch, outcome, time.monotonic() - began)


def _plan_defect(plan: object, view: View) -> str:
    """Describe what is wrong with a planner's result, or return an empty string if it is a usable plan."""
    if not isinstance(plan, Plan):
        return f"it returned a {type(plan).__name__}, not a Plan"
    count = len(view.blocks)
    if not isinstance(plan.mine, np.ndarray) or plan.mine.shape != (count,) or plan.mine.dtype.kind not in "bu":
        return f"its `mine` is no array of {count:,} small numbers, one for each block"
    owners = plan.owners
    if owners is None:
        return ""
    if not isinstance(owners, np.ndarray) or owners.dtype.kind != "i" or owners.ndim != 2 or owners.shape[1] != count:
        return "its `owners` is no table with a column for each block"
    if owners.size and (owners.min() < -1 or owners.max() >= len(view.nodes)):
        return "its `owners` name nodes that there are not"
    return ""
