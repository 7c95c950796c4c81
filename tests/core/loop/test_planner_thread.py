"""The planner runs in a thread, and whatever it does the node lives on."""

import sys
import threading
import time
from collections.abc import Callable
from typing import Any

import numpy as np
import pytest
from waits import LIMIT_SECONDS, NEVER_SECONDS, until

from ralnode.api import Blocks, Demand, Plan, PlanNode, View
from ralnode.core.loop import planner_thread
from ralnode.core.loop.planner_thread import PlannerThread
from ralnode.engine.blockmap.block_rows import Rows
from ralnode.engine.blockmap.snapshot import Snapshot
from ralnode.engine.events import ComputePlan, PlanComputed
from ralnode.engine.placement.plan_computation import Task

SIZES = np.array([7, 7, 7], np.uint32)
BLOCKS = Blocks(SIZES.astype(np.uint64), SIZES, np.array([2, 2, 2], np.uint8), np.zeros(3, np.int8))
VIEW = View(bytes(32), (PlanNode(bytes(32), 100),), BLOCKS)
MINE = np.array([1, 0, 1], np.uint8)
PLAN = Plan(MINE, np.array([[0, -1, 0]], np.int16))
ROWS = Rows(BLOCKS.keys, SIZES, BLOCKS.copies, BLOCKS.priority, MINE, MINE, SIZES, np.zeros(3, np.uint16), ())
TASK = Task(Snapshot(1, [(ROWS, None)], Demand(3, {(2, 0): 21})))


def is_taken(found: PlanComputed) -> bool:
    (placed,) = found.outcome.placed
    rows = placed.rows.with_places(placed.rank, placed.owners)
    return (rows.rank.tolist(), rows.owner_table().tolist()) == (MINE.tolist(), PLAN.owners.tolist())


class Planner:
    name = "test"
    version = 1

    def __init__(self, plan: Callable[[View], Any]) -> None:
        self.plan = plan


def planning(bench: Any, plan: Callable[[View], Any], **limits: float) -> PlannerThread:
    return PlannerThread(
        Planner(plan), bench.inbox, bench.tasks, lambda level, text: bench.said.append((level, text)), **limits
    )


async def computed(bench: Any, plan: Callable[[View], Any], **limits: float) -> PlanComputed:
    planning(bench, plan, **limits).begin(ComputePlan(4, VIEW, TASK))
    (found,) = await bench.until(PlanComputed)
    return found


async def test_a_plan_is_made_in_a_thread_of_its_own(bench: Any) -> None:
    threads = []

    def plan(view: View) -> Plan:
        threads.append(threading.current_thread())
        assert view is VIEW
        return PLAN

    found = await computed(bench, plan)
    assert (found.epoch, is_taken(found), found.reason) == (4, True, "")
    assert threads[0] is not threading.main_thread()
    assert threads[0].daemon, "a planner that hangs must not keep the process alive"


FAULTS: list[tuple[Callable[[View], Any], str]] = [
    (lambda view: 1 / 0, "ZeroDivisionError: division by zero"),
    (lambda view: sys.exit(3), "SystemExit: 3"),
    (lambda view: None, "it returned a NoneType, not a Plan"),
    (lambda view: {}, "it returned a dict, not a Plan"),
    (lambda view: Plan([1, 0, 1]), "its `mine` is no array of 3 small numbers"),  # type: ignore[arg-type]
    (lambda view: Plan(MINE[:2]), "its `mine` is no array of 3 small numbers"),
    (lambda view: Plan(MINE.astype(float)), "its `mine` is no array of 3 small numbers"),
    (lambda view: Plan(MINE, MINE), "its `owners` is no table with a column for each block"),  # type: ignore[arg-type]
    (lambda view: Plan(MINE, np.zeros((2, 4), np.int16)), "its `owners` is no table with a column for each block"),
    (lambda view: Plan(MINE, np.ones((2, 3), np.int16)), "its `owners` name nodes that there are not"),
]


@pytest.mark.parametrize(("plan", "reason"), FAULTS)
async def test_a_planner_that_fails_is_reported_with_a_reason(
    bench: Any, plan: Callable[[View], Any], reason: str
) -> None:
    found = await computed(bench, plan)
    assert found.outcome is None
    assert reason in found.reason


async def test_a_slow_planner_is_reported_and_its_plan_taken(bench: Any) -> None:
    found = await computed(bench, lambda view: time.sleep(0.02) or PLAN, budget_seconds=0.01)
    assert is_taken(found)
    assert found.seconds >= 0.02
    assert bench.said[0][0] == "warning"
    assert "of the 0 s it may take" in bench.said[0][1]


async def test_the_time_limit_grows_with_the_pool(bench, monkeypatch):
    """A fixed limit would make a slow machine in a large pool abandon every plan, and so repair nothing."""
    seconds_max = 0.001
    seconds_for_each_block = LIMIT_SECONDS
    # With a limit that covers only a fraction of a block, this pool counts as huge.
    monkeypatch.setattr(planner_thread, "_BUDGET_BLOCKS", seconds_max / seconds_for_each_block)
    found = await computed(bench, lambda view: time.sleep(0.05) or PLAN, seconds_max=seconds_max)
    assert found.reason == ""
    assert is_taken(found)


async def test_an_overdue_plan_of_a_large_pool_is_logged_before_its_time_limit(bench, monkeypatch):
    seconds_max = 0.001
    monkeypatch.setattr(planner_thread, "_BUDGET_BLOCKS", seconds_max / NEVER_SECONDS)
    go = threading.Event()
    slow = planning(bench, lambda view: go.wait(NEVER_SECONDS) and PLAN, budget_seconds=0, seconds_max=seconds_max)
    slow.begin(ComputePlan(1, VIEW, TASK))
    ((level, text),) = await until(lambda: bench.said)
    assert level == "warning"
    assert "the planner is still busy" in text
    go.set()
    assert is_taken((await bench.until(PlanComputed))[0])


async def test_a_planner_that_hangs_is_given_up_and_not_called_again_meanwhile(bench: Any) -> None:
    go = threading.Event()
    slow = planning(bench, lambda view: go.wait(LIMIT_SECONDS) and PLAN, seconds_max=0.02)
    slow.begin(ComputePlan(1, VIEW, TASK))
    assert (await bench.until(PlanComputed))[0].reason.startswith("no plan within")
    slow.begin(ComputePlan(2, VIEW, TASK))
    assert (await bench.until(PlanComputed))[0] == PlanComputed(2, None, 0.0, "it is still busy with an earlier view")
    go.set()
    while slow._thread is not None and slow._thread.is_alive():
        time.sleep(0.001)
    slow.seconds_max = LIMIT_SECONDS  # on a busy machine, even a planner that returns at once takes longer than 20 ms
    slow.begin(ComputePlan(3, VIEW, TASK))
    assert is_taken((await bench.until(PlanComputed))[0])


async def test_the_next_plan_may_begin_before_the_last_thread_has_exited(
    bench: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    may_exit = threading.Event()

    class LingeringThread(threading.Thread):
        def run(self) -> None:
            super().run()
            may_exit.wait()

    monkeypatch.setattr(threading, "Thread", LingeringThread)
    planner = planning(bench, lambda view: PLAN)
    try:
        for epoch in (1, 2):
            planner.begin(ComputePlan(epoch, VIEW, TASK))
            (found,) = await bench.until(PlanComputed)
            assert (found.epoch, is_taken(found), found.reason) == (epoch, True, "")
    finally:
        may_exit.set()
