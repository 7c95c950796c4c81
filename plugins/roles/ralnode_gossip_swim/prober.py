"""`Prober` is SWIM's failure detector. It pings one node in each interval, asks helpers to ping that node if no ack
comes, and acts as such a helper for others. `Swim` calls it for packets and timers.

As in Lifeguard, a helper that gets no answer sends a nack. Missing nacks suggest that this node's own connection is
bad, so it then waits longer before it accuses anybody.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from random import Random

from ralnode.api import Address, NodeId
from ralnode_gossip_swim import packets
from ralnode_gossip_swim.local_member import LocalHealth
from ralnode_gossip_swim.membership import Membership, is_specified
from ralnode_gossip_swim.options import RELAYS_MAX, SwimOptions
from ralnode_gossip_swim.packet_builder import PacketBuilder
from ralnode_gossip_swim.packets import Packet
from ralnode_gossip_swim.records import Stamp
from ralnode_gossip_swim.roster import RosterEntry
from ralnode_gossip_swim.timers import Timer, Timers


@dataclass(slots=True)
class _Probe:
    """This node's probe in progress."""

    number: int
    entry: RosterEntry
    stamp: Stamp
    helpers: list[NodeId] = field(default_factory=list)
    nacks: list[NodeId] = field(default_factory=list)


@dataclass(slots=True)
class _Relay:
    """An indirect probe that this node runs for another node, the `asker`."""

    target: NodeId
    number: int
    """The sequence number of the asker's probe."""
    asker: NodeId
    address: Address
    """The asker's address."""
    is_late: bool = False


class Prober:
    """Sends and answers probes, and reports failed ones to `Membership.suspect`."""

    def __init__(
        self,
        me: NodeId,
        options: SwimOptions,
        membership: Membership,
        post: PacketBuilder,
        timers: Timers,
        rng: Random,
    ) -> None:
        self._me = me
        self._options = options
        self._membership = membership
        self._roster = membership.roster
        self._health: LocalHealth = membership.health
        self._counters: Counter[str] = membership.counters
        self._post = post
        self._timers = timers
        self._number = rng.getrandbits(31)
        self._probe: _Probe | None = None
        self._relays: dict[int, _Relay] = {}

    # --- my probes

    def next_interval(self, now: float) -> None:
        """Judge the last probe and begin the next. Probing stops while no other node is live."""
        self._end_probe(now)
        entry = self._roster.next_to_probe()
        if entry is None:
            return
        factor = self._health.factor
        self._timers.arm((Timer.PROBE, 0), now + self._options.probe_interval_seconds * factor)
        self._timers.arm((Timer.DIRECT, 0), now + self._options.probe_timeout_seconds * factor)
        self._probe = _Probe(self._next_number(), entry, entry.stamp)
        self._counters["probes_sent"] += 1
        self._ping(self._probe.number, entry)

    def ask_helpers(self) -> None:
        """Ask other nodes to ping the target, because the direct ping got no answer."""
        probe = self._probe
        if probe is None:
            return
        for helper in self._roster.helpers(self._options.indirect_checks, probe.entry):
            probe.helpers.append(helper.id)
            self._counters["probes_indirect"] += 1
            head = packets.ping_request(probe.number, probe.entry.id, probe.entry.address)
            self._post.send(helper.id, helper.address, head, self._membership.claims_against(helper))

    def warn(self, suspect: RosterEntry) -> None:
        """Ping a suspect with the accusation against it. Any answer is a sign of life, and a refutation ends the
        suspicion.
        """
        self._ping(self._next_number(), suspect)

    def _end_probe(self, now: float) -> None:
        probe, self._probe = self._probe, None
        if probe is None:
            return
        self._counters["probes_failed"] += 1
        self._health.change(len(probe.helpers) - len(probe.nacks) if probe.helpers else 1)
        if probe.entry.is_live and probe.entry.stamp == probe.stamp:
            self._membership.suspect(probe.entry, self._me, now)

    # --- packets

    def pinged(self, packet: Packet, sender: NodeId, source: Address, first: list[bytes]) -> None:
        """Acknowledge a ping that is meant for this node. The rumours in `first` lead the ack."""
        if packet.target != self._me[: packets.PREFIX_BYTES]:
            self._counters["pings_misdirected"] += 1
            return
        self._post.send(sender, source, packets.ack(packet.number), first)

    def acked(self, packet: Packet, sender: NodeId) -> None:
        probe = self._probe
        if probe is not None and packet.number == probe.number:
            if sender == probe.entry.id or sender in probe.helpers:
                self._probe = None
                self._timers.cancel((Timer.DIRECT, 0))
                self._health.change(-1)
            return
        relay = self._relays.get(packet.number)
        if relay is not None and sender == relay.target:
            self._end_relay(packet.number)
            self._post.send(relay.asker, relay.address, packets.ack(relay.number))

    def nacked(self, packet: Packet, sender: NodeId) -> None:
        probe = self._probe
        if probe is None or packet.number != probe.number or sender not in probe.helpers:
            return
        if sender not in probe.nacks:
            probe.nacks.append(sender)

    def asked_for_help(self, packet: Packet, sender: NodeId, source: Address, now: float) -> None:
        if len(self._relays) >= RELAYS_MAX:
            self._counters["relays_refused"] += 1
            return
        known = self._roster.get(packet.target)
        address = known.address if known is not None else packet.address
        if not is_specified(address.host) or packet.target == self._me:
            return
        number = self._next_number()
        self._relays[number] = _Relay(packet.target, packet.number, sender, source)
        wait = self._options.probe_timeout_seconds * self._options.nack_share
        self._timers.arm((Timer.RELAY, number), now + wait)
        first = self._membership.claims_against(known) if known is not None else []
        self._post.send(packet.target, address, packets.ping(number, packet.target), first)

    def relay_waited(self, number: int, now: float) -> None:
        """Handle a relay's timer: send a nack the first time, and give up the second time. An ack in between is still
        forwarded.
        """
        relay = self._relays.get(number)
        if relay is None:
            return
        if relay.is_late:
            del self._relays[number]
            return
        relay.is_late = True
        self._timers.arm((Timer.RELAY, number), now + self._options.probe_interval_seconds)
        self._post.send(relay.asker, relay.address, packets.nack(relay.number))

    def _end_relay(self, number: int) -> None:
        del self._relays[number]
        self._timers.cancel((Timer.RELAY, number))

    def _ping(self, number: int, entry: RosterEntry) -> None:
        self._post.send(entry.id, entry.address, packets.ping(number, entry.id), self._membership.claims_against(entry))

    def _next_number(self) -> int:
        self._number += 1
        return self._number
