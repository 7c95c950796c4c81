import pytest

from ralnode.testing.planner_contract import PlannerContract
from ralnode_planner_random import RandomPlanner


@pytest.mark.slow_cases(
    "test_a_million_blocks_are_planned_in_time",
    "test_every_view_gets_a_plan",
    "test_explanations_are_lines",
    "test_it_stays_within_its_room",
    "test_owners_are_those_who_keep_the_block",
)
@pytest.mark.slow_cases("test_another_hash_seed_gives_the_same_plan")
class TestRandom(PlannerContract):
    seconds_max = 60.0  # the tests share their cores, so speed is left to the benchmarks
    never_exceeds_copies = False

    def build(self) -> RandomPlanner:
        return RandomPlanner()
