"""A simulated UDP network on a virtual clock, with loss, duplication, delay, reordering, cuts, partitions and lag.

It carries opaque bytes for the gossip lab and the cluster simulator, and one seed always gives the same trace. The
simulator asks `reachable` for its streams too, so a partition cuts both. A new cut or condition does not affect packets
in flight.
"""

from __future__ import annotations

import random
import zlib
from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import TypeAlias

from ralnode.api import Address, Instant
from ralnode.testing.clock import VirtualClock

Receiver: TypeAlias = Callable[[bytes, Address, Instant], object]
"""A callback that gets a packet's data, its source and the time."""


@dataclass(frozen=True, slots=True)
class Conditions:
    """The behaviour of one direction of a link. Probabilities apply to each packet."""

    loss: float = 0.0
    duplicates: float = 0.0
    delay_seconds: float = 0.0005
    jitter_seconds: float = 0.0
    """The mean of an exponentially distributed extra delay. Above zero, packets overtake each other."""


class DatagramNetwork:
    """The network, which delivers each packet to the receiver attached at its destination, or loses it.

    `conditions` applies to all links and may be assigned. `set_link` overrides it for one direction.
    """

    def __init__(self, clock: VirtualClock, rng: random.Random, conditions: Conditions | None = None) -> None:
        self.clock = clock
        self.conditions = conditions or Conditions()
        self.counters: Counter[str] = Counter()
        self._rng = rng
        self._receivers: dict[Address, Receiver] = {}
        self._links: dict[tuple[Address, Address], Conditions] = {}
        self._cuts: set[tuple[Address, Address]] = set()
        self._island: dict[Address, int] = {}
        self._lag: dict[Address, float] = {}
        self._paused_until: dict[Address, float] = {}
        self._trace = 0

    # --- endpoints

    def attach(self, address: Address, receiver: Receiver) -> None:
        """Deliver packets for `address` to `receiver`, replacing any earlier receiver."""
        self._receivers[address] = receiver

    def detach(self, address: Address) -> None:
        """Lose all packets for `address`, including those in flight, as if the machine were off."""
        self._receivers.pop(address, None)

    def send(self, source: Address, destination: Address, data: bytes) -> None:
        """Send a packet. This never fails, and never delivers before it returns."""
        self.counters["sent"] += 1
        self.counters["sent_bytes"] += len(data)
        if not self.reachable(source, destination):
            self.counters["cut"] += 1
            return
        link = self._links.get((source, destination), self.conditions) if self._links else self.conditions
        if link.loss and self._rng.random() < link.loss:
            self.counters["lost"] += 1
            return
        self._schedule(link, source, destination, data)
        if link.duplicates and self._rng.random() < link.duplicates:
            self.counters["duplicated"] += 1
            self._schedule(link, source, destination, data)

    # --- faults

    def set_link(self, source: Address, destination: Address, conditions: Conditions | None) -> None:
        """Override the conditions of one direction. None removes the override."""
        if conditions is None:
            self._links.pop((source, destination), None)
        else:
            self._links[source, destination] = conditions

    def cut(self, source: Address, destination: Address, *, both: bool = True) -> None:
        """Block packets from `source` to `destination`, and with `both` also the reverse."""
        self._cuts.add((source, destination))
        if both:
            self._cuts.add((destination, source))

    def partition(self, *islands: Iterable[Address]) -> None:
        """Split the network into islands that cannot reach each other. All unnamed addresses form one more island."""
        self._island = {address: number for number, island in enumerate(islands, 1) for address in island}

    def heal(self) -> None:
        """End all cuts and partitions. Conditions, lag and pauses stay."""
        self._cuts.clear()
        self._island.clear()

    def slow(self, address: Address, lag_seconds: float) -> None:
        """Delay everything that a machine handles, as a busy event loop would. A lag of 0 ends that."""
        self._lag[address] = lag_seconds

    def pause(self, address: Address, seconds: float) -> None:
        """Suspend a machine, as a stopped process would be. Afterwards it handles all that has arrived."""
        self._paused_until[address] = self.clock.seconds + seconds

    # --- queries

    def reachable(self, source: Address, destination: Address) -> bool:
        """Tell whether packets can pass in this direction. A stream needs both directions."""
        if self._cuts and (source, destination) in self._cuts:
            return False
        return not self._island or self._island.get(source, 0) == self._island.get(destination, 0)

    def ready_at(self, address: Address, seconds: float) -> float:
        """Return when a slow or paused machine handles something that is due at `seconds`. Its timers use this too."""
        return max(seconds + self._lag.get(address, 0.0), self._paused_until.get(address, 0.0))

    @property
    def trace(self) -> int:
        """A checksum of every delivery so far, with its time and order: equal seeds give equal traces."""
        return self._trace

    # --- delivery

    def _schedule(self, link: Conditions, source: Address, destination: Address, data: bytes) -> None:
        delay = link.delay_seconds
        if link.jitter_seconds:
            delay += self._rng.expovariate(1 / link.jitter_seconds)
        arrival = self.clock.seconds + delay
        if self._lag or self._paused_until:
            arrival = self.ready_at(destination, arrival)
        self.clock.call_at(arrival, self._deliver, source, destination, data)

    def _deliver(self, source: Address, destination: Address, data: bytes) -> None:
        receiver = self._receivers.get(destination)
        if receiver is None:
            self.counters["nobody_there"] += 1
            return
        self.counters["delivered"] += 1
        now = self.clock.now()
        line = f"{now.seconds:.9f} {source.host}:{source.port} {destination.host}:{destination.port}"
        self._trace = zlib.crc32(data, zlib.crc32(line.encode(), self._trace))
        receiver(data, source, now)
