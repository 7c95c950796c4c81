import pytest

from ralnode.testing.planner_contract import PlannerContract
from ralnode_planner_rendezvous import RendezvousPlanner, provide_planner

pytestmark = pytest.mark.slow


class TestRendezvous(PlannerContract):
    seconds_max = 60.0  # the tests share their cores, so speed is left to the benchmarks

    def build(self) -> RendezvousPlanner:
        return RendezvousPlanner()


def test_it_is_provided_under_its_name() -> None:
    assert provide_planner().name == "rendezvous"
