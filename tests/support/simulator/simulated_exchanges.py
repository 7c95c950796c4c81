"""The part of a simulated node's shell that saves the engine's state and carries its anti-entropy requests.

A request travels to the peer's engine after the simulated latency, and the reply travels back. Crashes and partitions
on the way end in a timeout. simulated_node.py passes the effects here.
"""

from __future__ import annotations

from ralnode.api import Address
from ralnode.engine import events as ev
from simulator.world import Machine, Shell

CLIENT_PORT = 50_000
"""The source port of all requests. No node listens there."""


class SimulatedExchanges:
    """The open requests of one node, sent and received. A crash replaces the instance."""

    def __init__(self, node: Shell) -> None:
        self._node = node
        self._asked: dict[int, tuple[ev.SyncWith, Address]] = {}
        """The requests that this node has sent, with the address dialled, by request number."""
        self._asking: dict[int, tuple[Machine, int]] = {}
        """The requests that this node has to answer, with the sender and its run, by request number."""

    def save(self, effect: ev.SaveState) -> None:
        self._node.later(self._node.world.timings.save_seconds, self._saved, effect)

    def _saved(self, effect: ev.SaveState) -> None:
        self._node.disk.save(effect.items)
        self._node.world.watch.saved(self._node, effect.items)

    # --- asking -----------------------------------------------------------------------------------------------------

    def begin(self, effect: ev.SyncWith) -> None:
        world, node = self._node.world, self._node
        machine, reason, seconds = world.dial(node, effect.peer)
        if machine is None:
            node.later(seconds, node.send_event, ev.SyncFailed(effect.peer, reason, effect.have_request))
            return
        number = world.number()
        self._asked[number] = (effect, machine.transport_address)
        world.counters["exchanges"] += 1
        world.counters["exchange_bytes"] += len(effect.body)
        world.clock.call_later(seconds, self._arrive, number, machine, machine.run, node.run, effect.body)
        node.later(world.timings.exchange_seconds_max, self._give_up, number)

    def _arrive(self, number: int, machine: Machine, run: int, my_run: int, body: bytes) -> None:
        """Deliver a request to the peer, unless either node has restarted or they can no longer reach each other."""
        if machine.run == run and self._node.run == my_run and self._node.world.can_talk(self._node, machine):
            machine.exchanges.requested(number, self._node, body)

    def answered(self, number: int, answerer: Machine, body: bytes, refusal: str) -> None:
        if number not in self._asked or not self._node.world.can_talk(self._node, answerer):
            return
        effect, address = self._asked.pop(number)
        self._node.world.counters["exchange_bytes"] += len(body)
        if refusal:
            self._node.send_event(ev.SyncFailed(effect.peer, refusal, effect.have_request))
        else:
            self._node.send_event(ev.SyncAnswered(effect.peer, answerer.id, address, body, effect.have_request))

    def _give_up(self, number: int) -> None:
        if number in self._asked:
            effect, _ = self._asked.pop(number)
            self._node.send_event(ev.SyncFailed(effect.peer, "no answer in time", effect.have_request))

    # --- answering --------------------------------------------------------------------------------------------------

    def requested(self, number: int, asker: Machine, body: bytes) -> None:
        self._asking[number] = (asker, asker.run)
        seen_at = Address(asker.transport_address.host, CLIENT_PORT)
        self._node.send_event(ev.SyncRequested(number, asker.id, seen_at, body))

    def reply(self, effect: ev.ReplySync) -> None:
        asker, run = self._asking.pop(effect.request)
        world = self._node.world
        world.clock.call_later(world.latency_seconds(), self._deliver, asker, run, effect)

    def _deliver(self, asker: Machine, run: int, effect: ev.ReplySync) -> None:
        if asker.run == run and asker.is_up:
            asker.exchanges.answered(effect.request, self._node, effect.body, effect.refusal)
