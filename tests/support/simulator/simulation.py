"""A deterministic simulator that runs a whole cluster in one thread, in virtual time. Start with `cluster(seed, nodes,
parts)`.

The engine, namespace, gossip and planner are the real ones; the network, disks and users are simulated. A test calls
the methods of `Cluster` to add files and inject faults. The invariants of safety.py are checked throughout, and
`settle` checks those of liveness.py. One seed always gives the same trace.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from random import Random

from ralnode.api import Address, Context, Planner, Source
from ralnode.api.limits import GIB, MIB
from ralnode.engine.options import EngineOptions
from ralnode.testing.clock import VirtualClock
from ralnode.testing.datagrams import Conditions, DatagramNetwork
from simulator import liveness
from simulator.contents import Contents
from simulator.safety import InvariantError, Safety, Unwatched
from simulator.simulated_disk import State
from simulator.simulated_node import Lie, SimulatedNode
from simulator.world import Parts, Timings, World

VIEWS_SECONDS = 60.0
"""The time after the last fault within which all nodes must agree (L1)."""
VIEWS_SECONDS_PER_NODE = 0.2
"""The extra time for each node beyond a hundred, since a node syncs with at most 20 others a second."""
SUSPICION_SECONDS = 20.0
"""The time after which the last fault's suspicions and delayed packets are over."""
COPIES_SECONDS = 900.0
SILENCE_SECONDS = 60.0
KNOWN_PEERS_MAX = 20
"""The most addresses of earlier nodes that a joining node is given."""

OPTIONS = EngineOptions(repair_grace_seconds=20.0, repair_grace_last_copy_seconds=5.0)
"""Engine options with short grace periods, so that a dead node is repaired within a test."""


@dataclass(frozen=True, slots=True)
class NodeSpec:
    """The settings of a node to create."""

    capacity_bytes: int = GIB
    zone: str = ""
    name: str = ""
    host: str = ""
    is_laptop: bool = False


class Cluster:
    """The nodes of one simulation, and their world. Get a node as `c["n0"]`, `c["n1"]` and so on, or by its own
    name.
    """

    def __init__(
        self,
        seed: int,
        specs: Sequence[NodeSpec],
        parts: Parts,
        options: EngineOptions = OPTIONS,
        timings: Timings | None = None,
    ) -> None:
        self.seed = seed
        self.clock = VirtualClock()
        self.network = DatagramNetwork(self.clock, Random(f"{seed}/network"))
        self.safety = Safety()
        self.world = World(
            seed=seed,
            parts=parts,
            timings=timings or Timings(),
            clock=self.clock,
            network=self.network,
            contents=Contents(),
            rng=Random(f"{seed}/world"),
            watch=self.safety,
        )
        self.safety.world = self.world
        self.nodes: dict[str, SimulatedNode] = {}
        self._options = options
        for spec in specs:
            self.join(spec)

    # --- nodes ------------------------------------------------------------------------------------------------------

    def __getitem__(self, name: str) -> SimulatedNode:
        return self.nodes[name]

    def up(self) -> list[SimulatedNode]:
        return [node for node in self.nodes.values() if node.is_up]

    def honest(self) -> list[SimulatedNode]:
        """Return the nodes that are up and neither lie nor claim blocks that they lack."""
        return [node for node in self.up() if node.lie is Lie.NONE and not node.false_claims]

    def join(self, spec: NodeSpec = NodeSpec(), planner: Callable[[Context], Planner] | None = None) -> SimulatedNode:
        """Create and start a node that knows the addresses of the nodes that joined last."""
        number = len(self.nodes)
        known = [node.transport_address for node in self.nodes.values()][-KNOWN_PEERS_MAX:]
        node = SimulatedNode(
            self.world,
            spec.name or f"n{number}",
            number + 1,
            spec.capacity_bytes,
            zone=spec.zone,
            host=spec.host,
            is_laptop=spec.is_laptop,
            options=replace(self._options, planner=""),
            known=known,
            planner=planner,
        )
        self.nodes[node.name] = node
        self.safety.nodes[node.id] = node
        self.world.machines[node.transport_address] = node
        node.start()
        return node

    def crash(self, name: str, *, lose_disk: bool = False) -> None:
        """Stop a node at once. With `lose_disk` it also loses everything but its key."""
        node = self.nodes[name]
        if node.is_up:
            node.stop()
        if lose_disk:
            node.life += 1
            node.disk.wipe()
            self.world.has_lost = True

    def restart(self, name: str) -> None:
        if not self.nodes[name].is_up:
            self.nodes[name].start()

    def copy_of(
        self, name: str, known: Sequence[Address] = (), skew_ms: int = 0, state: State | None = None
    ) -> SimulatedNode:
        """Start a clone: another machine with this node's key, and a copy of its current state or of `state`.

        The clone has no blocks, and the invariants are not checked for it.
        """
        original = self.nodes[name]
        copy = SimulatedNode(
            replace(self.world, watch=Unwatched(), seed=~self.world.seed, _numbers=1 << 40),
            name,
            1000 + self.world.number(),
            original.disk.capacity_bytes,
            options=replace(self._options, planner=""),
            known=known,
        )
        copy.disk.restore(state or original.disk.state())
        copy.boots = original.boots
        copy.skew_ms = skew_ms
        self.world.machines[copy.transport_address] = copy
        copy.start()
        return copy

    def move(self, name: str) -> None:
        """Give a stopped node another address."""
        node = self.nodes[name]
        assert not node.is_up
        del self.world.machines[node.transport_address]
        node.take_address(1000 + self.world.number())
        self.world.machines[node.transport_address] = node

    # --- files ------------------------------------------------------------------------------------------------------

    def add_source(
        self,
        node: str,
        leaf_count: int,
        *,
        name: str = "",
        block_bytes: int = MIB,
        copies: int = 2,
        priority: int = 0,
        linked: bool = False,
        first_content: int | None = None,
        replaces: bool = False,
    ) -> Source | None:
        """Make a file and add it on a node. Return None if it does not fit or its name is taken.

        `first_content` makes it share leaves with other files; see `Contents.make`.
        """
        title = name or f"file {len(self.world.published)}"
        content = self.world.contents.make(title, leaf_count, block_bytes, copies, priority, first_content)
        return content.source if self.nodes[node].add(content, linked=linked, replaces=replaces) else None

    def add_again(self, node: str, source: Source, *, linked: bool = False) -> bool:
        """Add a content that was added before."""
        return self.nodes[node].add(self.world.contents.of(source.root), linked=linked)

    # --- faults -----------------------------------------------------------------------------------------------------

    def partition(self, *groups: Iterable[str]) -> None:
        """Split the cluster into groups that cannot reach each other. All unnamed nodes form one more group."""
        self.network.partition(*([self.nodes[name].gossip_address for name in group] for group in groups))
        self.world.fault()

    def cut(self, source: str, destination: str, *, both: bool = True) -> None:
        self.network.cut(self.nodes[source].gossip_address, self.nodes[destination].gossip_address, both=both)
        self.world.fault()

    def heal(self) -> None:
        self.network.heal()
        self.world.fault()

    def weather(self, conditions: Conditions, stream_failures: float = 0.0) -> None:
        """Set the conditions of all links, and the probability that a stream fails."""
        self.network.conditions = conditions
        self.world.stream_failures = stream_failures
        self.world.is_stormy = conditions.loss > 0.05 or conditions.jitter_seconds > 0.1 or stream_failures > 0.1
        self.world.fault()

    def inject(self, name: str, data: bytes, sender: Address) -> None:
        """Deliver a foreign, damaged or replayed packet, and check that the node's state does not change (S9)."""
        self.safety.check_inert(self.nodes[name], data, sender)

    # --- time -------------------------------------------------------------------------------------------------------

    def run(self, seconds: float) -> None:
        self.clock.run_for(seconds)

    def run_until(self, problem: Callable[[], str], within_seconds: float, rule: str) -> None:
        """Run until `problem()` returns an empty string. Raises InvariantError with its last answer after the time
        limit.
        """
        look_every_seconds = max(1.0, len(self.nodes) / 100)
        if not self.clock.run_until_true(lambda: not problem(), within_seconds, look_every_seconds=look_every_seconds):
            raise InvariantError(
                f"{rule} at {self.clock.seconds:.3f} s, seed {self.seed}: after {within_seconds:.0f} s {problem()}"
            )

    def settle(self, *, has_exact_plans: bool = True) -> None:
        """End all network faults, and check that the honest running nodes reach L1 to L6 (see liveness.py).

        `has_exact_plans` says that the planner promises min(copies, nodes) replicas where there is space.
        """
        self.heal()
        self.weather(Conditions())
        for node in self.nodes.values():
            self.network.pause(node.gossip_address, 0.0)
            self.network.slow(node.gossip_address, 0.0)
        nodes = self.honest()
        if not nodes:
            return
        self.run(SUSPICION_SECONDS)
        gone = [node for node in self.nodes.values() if not node.is_up]
        grace = self._options.repair_grace_seconds if gone else 0.0
        views_seconds = VIEWS_SECONDS + VIEWS_SECONDS_PER_NODE * max(0, len(self.nodes) - 100)
        within_seconds = views_seconds - SUSPICION_SECONDS + grace
        self.run_until(lambda: liveness.unequal_views(nodes, gone), within_seconds, "L1")
        self.run_until(lambda: liveness.unfinished(self.world, nodes), COPIES_SECONDS, "L2")
        self.run_until(lambda: liveness.unequal_records(nodes), views_seconds, "L1")
        self.run_until(lambda: liveness.unfinished(self.world, nodes), COPIES_SECONDS, "L2")
        if has_exact_plans and len(nodes) == len(self.up()):
            self.run_until(lambda: liveness.off_share(self.world, nodes), COPIES_SECONDS, "L5")
            if not liveness.is_anybody_full(nodes):
                self._fail_if(liveness.copies_missing(self.world, nodes), "L2")
            self.run_until(lambda: liveness.unfreed(self.world, nodes), COPIES_SECONDS, "L6")
            # On full nodes each release makes room for a fetch, and each fetch allows a release, so both must end.
            self.run_until(
                lambda: liveness.needless(self.world, nodes) or liveness.unfinished(self.world, nodes),
                COPIES_SECONDS,
                "L4",
            )
        self._silence()
        self.safety.sweep()

    def _silence(self) -> None:
        before = self.world.counters["blocks_fetched"]
        self.run(SILENCE_SECONDS)
        moved = self.world.counters["blocks_fetched"] - before
        self._fail_if(f"{moved} blocks moved although nothing had happened" if moved else "", "L3")

    def _fail_if(self, problem: str, rule: str) -> None:
        if problem:
            raise InvariantError(f"{rule} at {self.clock.seconds:.3f} s, seed {self.seed}: {problem}")

    @property
    def trace(self) -> tuple[int, int, int]:
        """The number of events, and checksums of the events and packets. Two runs of one seed must agree on them."""
        return self.safety.event_count, self.safety.trace, self.network.trace


def cluster(
    seed: int,
    nodes: int | Sequence[NodeSpec],
    parts: Parts,
    *,
    options: EngineOptions = OPTIONS,
    timings: Timings | None = None,
) -> Cluster:
    """Create and start a cluster. `nodes` is a list of specifications, or a count of nodes with random capacities."""
    if isinstance(nodes, int):
        rng = Random(f"{seed}/capacities")
        nodes = [NodeSpec(rng.choice((256, 512, 1024, 2048)) * MIB) for _ in range(nodes)]
    return Cluster(seed, nodes, parts, options, timings)
