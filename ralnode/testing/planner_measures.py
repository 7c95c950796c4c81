"""Re-exports the measures of plans that tests of planner plugins of the first release import from here.

For any planner, `ralnode plan simulate --json` gives these figures.
"""

from ralnode.compat.testing.planner_measures import Movement, copies_histogram, copies_per_block, plans_everywhere

__all__ = ["Movement", "copies_histogram", "copies_per_block", "plans_everywhere"]
