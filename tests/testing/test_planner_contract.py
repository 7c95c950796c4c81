"""The contract catches planners that break it: each of these has one fault, and the test that must find it does."""

import itertools
import os
import time
from collections.abc import Callable
from dataclasses import replace

import numpy as np
import pytest

from ralnode.api import Plan, PluginError, View
from ralnode.api.planning import filling
from ralnode.testing.planner_contract import PlannerContract
from ralnode.testing.planner_views import node_id


class Honest:
    name, version = "honest", 1

    def plan(self, view: View) -> Plan:
        return Plan(filling(view) * np.uint8(255))


@pytest.mark.slow_cases(
    "test_a_million_blocks_are_planned_in_time",
    "test_every_view_gets_a_plan",
    "test_it_stays_within_its_room",
    "test_owners_are_those_who_keep_the_block",
)
@pytest.mark.slow_cases("test_another_hash_seed_gives_the_same_plan")
class TestHonest(PlannerContract):
    """A planner in a few lines passes."""

    never_exceeds_copies = False

    def build(self) -> Honest:
        return Honest()


class Nameless(Honest):
    name = ""


class Raising(Honest):
    def plan(self, view: View) -> Plan:
        raise ValueError("no idea")


class Meddling(Honest):
    def plan(self, view: View) -> Plan:
        view.blocks.copies[:] = 1
        return super().plan(view)


class Brief(Honest):
    def plan(self, view: View) -> Plan:
        return Plan(super().plan(view).mine[1:])


class Inventive(Honest):
    """Gives fifth copies to blocks that want three."""

    def plan(self, view: View) -> Plan:
        return Plan(filling(view) * np.uint8(5))


class Counting(Honest):
    def __init__(self) -> None:
        self._calls = itertools.count()

    def plan(self, view: View) -> Plan:
        return super().plan(replace(view, me=node_id(next(self._calls) % 3)))


class HashSeeded(Honest):
    """Lets the order of a set decide, as `hash(str)` does it from process to process."""

    def plan(self, view: View) -> Plan:
        first = min({"a", "b", "c", "d", "e", "f"}, key=hash)
        return Plan(np.full(len(view.blocks), ord(first), np.uint8))


class Everything(Honest):
    def plan(self, view: View) -> Plan:
        return Plan(np.full(len(view.blocks), 255, np.uint8))


class Nothing(Honest):
    def plan(self, view: View) -> Plan:
        return Plan(np.zeros(len(view.blocks), np.uint8))


class Lying(Honest):
    """Says that the first node has everything."""

    def plan(self, view: View) -> Plan:
        return replace(super().plan(view), owners=np.zeros((1, len(view.blocks)), np.int16))


class Talkative(Honest):
    def explain(self, view: View, block: int) -> list[str]:
        return ["two\nlines"]


CASES: list[tuple[type[Honest], Callable[[PlannerContract], None]]] = [
    (Nameless, PlannerContract.test_it_says_who_it_is),
    (Raising, PlannerContract.test_every_view_gets_a_plan),
    (Meddling, PlannerContract.test_every_view_gets_a_plan),
    (Brief, PlannerContract.test_every_view_gets_a_plan),
    (Inventive, PlannerContract.test_every_view_gets_a_plan),
    (Counting, PlannerContract.test_the_same_view_gives_the_same_plan),
    (Everything, PlannerContract.test_it_stays_within_its_room),
    (Honest, PlannerContract.test_no_more_copies_than_asked_for),
    (Nothing, PlannerContract.test_with_ample_room_every_block_gets_its_copies),
    (Lying, PlannerContract.test_owners_are_those_who_keep_the_block),
    (Talkative, PlannerContract.test_explanations_are_lines),
]


@pytest.mark.parametrize(("planner", "test"), CASES, ids=[planner.__name__ for planner, _ in CASES])
def test_a_fault_is_found(planner: type[Honest], test: Callable[[PlannerContract], None]) -> None:
    class Suite(PlannerContract):
        def build(self) -> Honest:
            return planner()

    with pytest.raises((AssertionError, PluginError)):
        test(Suite())


class HashSeededSuite(PlannerContract):
    def build(self) -> HashSeeded:
        return HashSeeded()


@pytest.mark.slow
def test_depending_on_the_hash_seed_is_found() -> None:
    with pytest.raises(AssertionError, match="PYTHONHASHSEED"):
        HashSeededSuite().test_another_hash_seed_gives_the_same_plan()


class SlowSuite(PlannerContract):
    seconds_max = 0.0

    def build(self) -> Honest:
        return Honest()


@pytest.mark.slow
def test_taking_too_long_is_found() -> None:
    with pytest.raises(AssertionError, match="million blocks"):
        SlowSuite().test_a_million_blocks_are_planned_in_time()


@pytest.mark.slow
def test_time_in_which_other_processes_have_the_processor_does_not_count() -> None:
    class Preempted(Honest):
        def plan(self, view: View) -> Plan:
            time.sleep(0.7)
            return Plan(np.zeros(0, np.uint8))

    class Suite(PlannerContract):
        seconds_max = 0.5

        def build(self) -> Honest:
            return Preempted()

    Suite().test_a_million_blocks_are_planned_in_time()


class BrokenElsewhere(PlannerContract):
    def build(self) -> Honest:
        if os.environ.get("PYTHONHASHSEED") in ("1", "2"):
            raise RuntimeError("no such machine")
        return Honest()


@pytest.mark.slow
def test_a_planner_that_fails_in_another_process_says_why() -> None:
    with pytest.raises(AssertionError, match="no such machine"):
        BrokenElsewhere().test_another_hash_seed_gives_the_same_plan()
