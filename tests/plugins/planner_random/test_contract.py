import pytest

from ralnode.testing.planner_contract import PlannerContract
from ralnode_planner_random import RandomPlanner


@pytest.mark.slow_cases("test_another_hash_seed_gives_the_same_plan")
class TestRandom(PlannerContract):
    seconds_max = 60.0  # the tests share their cores, so speed is left to the benchmarks
    never_exceeds_copies = False

    def build(self) -> RandomPlanner:
        return RandomPlanner()
