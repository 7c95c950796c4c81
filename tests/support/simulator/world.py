"""The `World` that all nodes of a simulation share: the clock, network, contents, random generator and invariant
checks.

It also decides whether a simulated connection succeeds. The protocols here let the parts of the simulator refer to a
node without importing simulated_node.py.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from random import Random
from typing import Any, Protocol

from ralnode.api import (
    Address,
    Block,
    BlockKey,
    Context,
    Gossip,
    Instant,
    NodeId,
    Peer,
    Plan,
    Planner,
    Root,
    Source,
    View,
)
from ralnode.api.limits import MIB
from ralnode.engine.engine import Engine
from ralnode.engine.events import Event
from ralnode.testing.clock import VirtualClock
from ralnode.testing.datagrams import DatagramNetwork
from simulator.contents import Contents
from simulator.simulated_disk import SimulatedDisk
from simulator.work import Work


@dataclass(frozen=True, slots=True)
class Parts:
    """The factories of the plugins under test, which run at every start of a node. This package imports no plugin."""

    gossip: Callable[[Context], Gossip]
    planner: Callable[[Context], Planner]


@dataclass(frozen=True, slots=True)
class Timings:
    """The simulated durations, intervals and rates of the shell's work."""

    save_seconds: float = 0.002
    list_seconds: float = 0.005
    plan_seconds: float = 0.05
    refused_seconds: float = 0.001
    timeout_seconds: float = 5.0
    exchange_seconds_max: float = 30.0
    usage_seconds: float = 1.0
    lost_seconds: float = 1.0
    expiry_seconds: float = 60.0
    hint_seconds: float = 10.0
    bytes_per_second: int = 100 * MIB
    batch_blocks: int = 16


class Exchanges(Protocol):
    """The receiver of anti-entropy requests and replies at a machine."""

    def requested(self, number: int, asker: Machine, body: bytes) -> None: ...

    def answered(self, number: int, answerer: Machine, body: bytes, refusal: str) -> None: ...


class Machine(Protocol):
    """A node as its peers see it through the transport."""

    id: NodeId
    name: str
    gossip_address: Address
    transport_address: Address
    run: int
    """A number that grows with every start and crash, so that answers to an earlier run can be dropped."""

    @property
    def is_up(self) -> bool: ...

    @property
    def exchanges(self) -> Exchanges: ...

    def send_event(self, event: Event) -> None: ...

    def serve(self, key: BlockKey) -> bytes | None: ...

    def serve_interior(self, source: Source) -> Sequence[tuple[BlockKey, bytes]] | None: ...

    def serve_names(self, seen: Mapping[bytes, int], *, is_short: bool = False) -> bytes: ...


class Shell(Machine, Protocol):
    """A node as the parts of its own shell see it."""

    world: World
    disk: SimulatedDisk

    @property
    def now(self) -> Instant: ...

    @property
    def engine(self) -> Engine: ...

    def later(self, delay_seconds: float, action: Callable[..., object], *args: Any) -> None: ...

    def list_blocks(self, sources: Sequence[Source]) -> None: ...

    def usage_changed(self) -> None: ...


class Watch(Protocol):
    """An observer of everything that nodes do, which raises if an invariant is violated. See safety.py."""

    def before(self, node: Machine, event: Event) -> None: ...

    def worked(self, node: Machine, event: Event, calls: int) -> None: ...

    def after(self, node: Machine) -> None: ...

    def stopping(self) -> None:
        """Observe that a node is about to stop."""
        ...

    def saved(self, node: Machine, items: Mapping[bytes, bytes | None]) -> None: ...

    def named(self, node: Machine, *, by_user: bool) -> None:
        """Observe a change of a node's namespace, made by its user or otherwise."""
        ...

    def deleting(self, node: Machine, keys: Sequence[BlockKey]) -> None:
        """Observe a node's decision to delete blocks. `deleted` follows when its disk acts."""
        ...

    def deleted(self, node: Machine, keys: Sequence[BlockKey]) -> None: ...

    def release_decided(self, node: Machine, keys: Sequence[BlockKey]) -> None: ...

    def releasing(self, node: Machine, keys: Sequence[BlockKey]) -> None: ...

    def planned(self, node: Machine, planner: str, view: View, plan: Plan) -> None: ...


@dataclass(slots=True)
class World:
    """The shared state of one simulation. `seed` decides all its randomness."""

    seed: int
    parts: Parts
    timings: Timings
    clock: VirtualClock
    network: DatagramNetwork
    contents: Contents
    rng: Random
    watch: Watch
    machines: dict[Address, Machine] = field(default_factory=dict)
    """The machines by transport address."""
    counters: Counter[str] = field(default_factory=Counter)
    work: Work = field(default_factory=Work)
    stream_failures: float = 0.0
    """Probability that a request over the transport fails."""
    last_fault_at: float = 0.0
    """The virtual time at which a fault last began or ended. Some invariants apply only a while after it."""
    published: dict[Root, Source] = field(default_factory=dict)
    """All contents that users have ever added."""
    erased: set[Root] = field(default_factory=set)
    """All contents that users have ever deleted for good, even if they were added again."""
    unsure: set[Root] = field(default_factory=set)
    """The erased contents that were not added again. A concurrent rename of such content may find its blocks gone."""
    has_lost: bool = False
    """Whether a disk or block was ever lost, so that fewer replicas may exist than peers have confirmed."""
    is_stormy: bool = False
    """Whether so many packets or streams fail that live nodes may be considered dead."""
    received: deque[tuple[bytes, Address, Machine, int]] = field(default_factory=lambda: deque(maxlen=200))
    """The latest packets, each with its source, its receiver and the receiver's run, for tests of replays."""
    _numbers: int = 0
    refused_dials: set[tuple[NodeId, NodeId]] = field(default_factory=set)
    """Pairs of nodes of which the first cannot open a connection to the second, as behind NAT. Gossip passes."""

    def number(self) -> int:
        """Return a new unique number."""
        self._numbers += 1
        return self._numbers

    def fault(self) -> None:
        """Record that a fault has just begun or ended."""
        self.last_fault_at = self.clock.seconds

    def blocks(self, keys: Iterable[BlockKey]) -> list[Block]:
        return [Block(key, self.contents.data_of(key)) for key in keys]

    def latency_seconds(self) -> float:
        """Draw the one-way latency of a stream. Each lost segment adds 200 ms for its retransmission."""
        conditions = self.network.conditions
        seconds = conditions.delay_seconds
        if conditions.jitter_seconds:
            seconds += self.rng.expovariate(1 / conditions.jitter_seconds)
        for _ in range(8):
            if not conditions.loss or self.rng.random() >= conditions.loss:
                break
            seconds += 0.2
        return seconds

    def can_talk(self, one: Machine, other: Machine) -> bool:
        """Tell whether a stream can pass between two machines: both are up, and neither direction is cut."""
        pair = (one.gossip_address, other.gossip_address)
        reach = self.network.reachable
        return one.is_up and other.is_up and reach(*pair) and reach(*reversed(pair))

    def dial(self, asker: Machine, peer: Peer) -> tuple[Machine | None, str, float]:
        """Simulate connecting to a peer. Return the machine or None, the reason for a failure, and the seconds it
        takes.
        """
        reason, seconds = "no address is known", self.timings.refused_seconds
        for address in peer.addresses:
            machine = self.machines.get(address)
            if machine is None or not self.network.reachable(asker.gossip_address, machine.gossip_address):
                reason, seconds = f"{address} does not answer", self.timings.timeout_seconds
            elif not machine.is_up or (asker.id, machine.id) in self.refused_dials:
                reason, seconds = f"{address} refuses connections", self.timings.refused_seconds
            elif not self.can_talk(asker, machine) or self.rng.random() < self.stream_failures:
                reason, seconds = f"the connection to {address} broke", self.timings.timeout_seconds
            elif peer.id is not None and machine.id != peer.id:
                reason, seconds = f"{address} is another node", self.latency_seconds()
            else:
                return machine, "", self.latency_seconds()
        return None, reason, seconds
