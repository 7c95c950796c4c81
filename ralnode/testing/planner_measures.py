"""Kept for tests of planners of release 5bd0c8b. `ralnode plan simulate --json` gives these figures for any planner."""

from ralnode.compat.testing.planner_measures import Movement, copies_histogram, copies_per_block, plans_everywhere

__all__ = ["Movement", "copies_histogram", "copies_per_block", "plans_everywhere"]
