"""The planner plugin `random`, a baseline for comparisons and a small example from which to write your own planner.

Each node takes blocks in its own pseudo-random order until it is full. Nodes do not coordinate, so in a pool with room
for one and a half copies, about one block in seven gets no replica. Do not use it for real data.
"""

from ralnode.api import Context, NoOptions, Planner, Provider, hookimpl
from ralnode_planner_random.planner import NAME, RandomPlanner


def _build(context: Context, options: NoOptions) -> RandomPlanner:
    return RandomPlanner()


@hookimpl
def provide_planner() -> Provider[Planner]:
    return Provider(NAME, _build, NoOptions, "each node fills itself in an order of its own; to compare with")
