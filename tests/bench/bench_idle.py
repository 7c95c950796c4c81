"""An idle node's processor time: engine and gossip of clusters of 6, 50 and 200 nodes with nothing to do, in the simulator.

Counts what happens inside `Engine.handle` only, in processor seconds, so neither the simulator's own work nor what else
the machine is doing counts. Packets are encrypted as in a real cluster; the transport's work is not in it, and no source
is in the catalogue.
`bench_idle.py [--nodes COUNT …]`.
"""

from __future__ import annotations

import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).parents[1] / "support"))

from pairs import Figure, options, report, sized
from simulator.simulated_node import SimulatedNode
from simulator.simulation import Cluster, NodeSpec
from simulator.world import Parts

from ralnode.api import Instant
from ralnode.api.limits import GIB
from ralnode.engine.events import Effect, Event
from ralnode_gossip_swim import Swim, SwimOptions
from ralnode_planner_rendezvous import RendezvousPlanner

PARTS = Parts(lambda context: Swim(context, SwimOptions()), lambda _context: RendezvousPlanner())
MEETING_SECONDS = 30
IDLE_SECONDS = 30
BARS_MS: dict[int, float] = {6: 1.0, 50: 2.0, 200: 5.0}
"""Of processor time per second and node."""


class Meter:
    """Stands in front of an engine's `handle`."""

    def __init__(self) -> None:
        self.event_count = 0
        self.seconds = 0.0

    def watch(self, node: SimulatedNode) -> None:
        handle = node.engine.handle

        def timed(event: Event, now: Instant) -> list[Effect]:
            before = time.thread_time()
            effects = handle(event, now)
            self.seconds += time.thread_time() - before
            self.event_count += 1
            return effects

        node.engine.handle = timed  # type: ignore[method-assign]


def idle(count: int) -> list[Figure]:
    cluster = Cluster(1, [NodeSpec(GIB)] * count, PARTS)
    cluster.run(MEETING_SECONDS)
    meter = Meter()
    for node in cluster.up():
        meter.watch(node)
    exchanges = cluster.world.counters["exchanges"]
    cluster.run(IDLE_SECONDS)
    exchanges = cluster.world.counters["exchanges"] - exchanges
    node_seconds = count * IDLE_SECONDS
    detail = f"{exchanges / node_seconds:.2f} exchanges begun a second and node"
    share_ms = 1000 * meter.seconds / node_seconds
    bar = BARS_MS.get(count)
    return [
        Figure(f"{count} nodes: processor time of an idle node", share_ms, "ms/s", bar, at_least=False, detail=detail),
        Figure(f"{count} nodes: events of an idle node", meter.event_count / node_seconds, "1/s", None, at_least=False),
        Figure(f"{count} nodes: one event", 1e6 * meter.seconds / meter.event_count, "µs", None, at_least=False),
    ]


def main() -> int:
    parser = options(__doc__)
    parser.add_argument("--nodes", type=int, nargs="*", default=sized(sorted(BARS_MS), [3]))
    arguments = parser.parse_args()
    return report([figure for count in arguments.nodes for figure in idle(count)])


if __name__ == "__main__":
    sys.exit(main())
