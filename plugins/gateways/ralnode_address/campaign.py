"""`Campaign` runs one node's part in the election: it feeds election.py with what is heard, and publishes the outcome."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from itertools import count
from typing import Final, NamedTuple

from ralnode.api import LocalError, NodeId
from ralnode.control.access import ControlAccess
from ralnode.core.clock import seconds_since_boot
from ralnode.util.ticks import next_tick
from ralnode_address.election import ANNOUNCE_SECONDS, PROBE_SECONDS, Election, View
from ralnode_address.messages import Candidacy
from ralnode_address.networks import Networks
from ralnode_address.peers import catch_up
from ralnode_address.responder import FloatingAddress, Responder
from ralnode_address.rivals import Rivals
from ralnode_address.sightings import Sightings

TICK_SECONDS: Final = 1.0
_ANNOUNCE_TICKS: Final = round(ANNOUNCE_SECONDS / TICK_SECONDS)
_MEETING_SECONDS: Final = 10.0
"""The time that a node which has just started allows for meeting a peer, before it claims the name alone."""
_RETRY_SECONDS: Final = 10.0


class Offer(NamedTuple):
    """What this machine would publish."""

    name: str
    port: int
    networks: Networks
    floating: FloatingAddress | None = None
    """The pool's IP address, if the name should give that instead of the machine's own."""
    obstacle: str = ""

    @property
    def seat(self) -> object:
        """The name, the port and the family's network. A change of these starts a new election; no other change does."""
        return (self.name, self.port, self.networks.family)


class Campaign:
    """`offer` and `candidacy` return this machine's present state."""

    def __init__(
        self, node: ControlAccess, rivals: Rivals, offer: Callable[[], Offer], candidacy: Callable[[], Candidacy]
    ) -> None:
        self.election = Election(node.identity.id)
        self.fault = ""
        """The reason why multicast DNS cannot be used."""
        self._node = node
        self._rivals = rivals
        self._offer = offer
        self._candidacy = candidacy
        self._sightings = Sightings()

    @property
    def heard_holders(self) -> list[NodeId]:
        return list(self._sightings.claims(seconds_since_boot()))

    @property
    def conflict(self) -> str:
        """The address of a stranger that keeps answering for the name, or ""."""
        return self._sightings.lasting_stranger(seconds_since_boot())

    async def find_stranger(self, offer: Offer) -> str:
        """Ask for a name, and return the address of a device outside the pool that has it, or "". Raises LocalError."""
        responder = self._make_responder(offer)
        async with responder.open(offer.networks):
            for _ in range(round(PROBE_SECONDS)):
                responder.ask()
                await asyncio.sleep(TICK_SECONDS)
            return responder.sightings.stranger(seconds_since_boot())

    async def run(self) -> None:
        """Take part until cancelled."""
        engine, deadline = self._node.engine, seconds_since_boot() + _MEETING_SECONDS
        while True:
            await next_tick(TICK_SECONDS)
            is_meeting = len(engine.nodes()) > 1 and not engine.live_storing() and seconds_since_boot() < deadline
            offer = self._offer()
            if is_meeting or offer.obstacle:
                continue
            try:
                await self._take_part(offer)
            except LocalError as error:
                self.fault = str(error)
                self._log_move(offer, self.election.withdraw(self.fault))
                await asyncio.sleep(_RETRY_SECONDS)
            except asyncio.CancelledError:
                self._log_move(offer, self.election.withdraw("its node is stopping"))
                raise

    async def _take_part(self, first_offer: Offer) -> None:
        """Listen and answer until this machine gives up the name, or is no longer a candidate for this seat."""
        responder = self._make_responder(first_offer)
        self._sightings = responder.sightings
        pull = _Pull(self._node)
        try:
            async with responder.open(first_offer.networks):
                self.fault = ""
                for tick in count():
                    offer = self._offer()
                    if offer.obstacle or offer.seat != first_offer.seat:
                        reason = offer.obstacle or "the pool's name or this machine's network has changed"
                        self._log_move(first_offer, self.election.withdraw(reason))
                        return
                    reason = self.election.step(seconds_since_boot(), self._view(is_caught_up=pull.is_done))
                    self._log_move(offer, reason)
                    if reason and not self.election.is_holder:
                        return
                    pull.follow(is_wanted=self.election.vacant_since is not None)
                    await self._speak(responder, offer, tick)
                    await next_tick(TICK_SECONDS)
        finally:
            pull.follow(is_wanted=False)
            self._sightings = Sightings()

    def _view(self, *, is_caught_up: bool) -> View:
        now = seconds_since_boot()
        return View(
            self._candidacy(),
            self._rivals.peers(),
            self._rivals.asked_at,
            self._rivals.reached,
            self._sightings.claims(now),
            has_stranger=bool(self._sightings.stranger(now)),
            is_caught_up=is_caught_up,
            users=self._node.users.all().keys(),
            names={info.id: info.name for info in self._node.engine.nodes()},
        )

    async def _speak(self, responder: Responder, offer: Offer, tick: int) -> None:
        await responder.follow(offer.networks)
        if not self.election.is_holder:
            if not self._sightings.claims(seconds_since_boot(), ANNOUNCE_SECONDS + TICK_SECONDS):
                responder.ask()
            return
        await responder.publish(offer.floating, self.election.seniority or ())
        if tick % _ANNOUNCE_TICKS == 0 or self._candidacy().lease.occupant:  # the occupant may be another holder
            responder.announce()
        if tick % (2 * _ANNOUNCE_TICKS) == 0:
            responder.ask()  # a stranger speaks only when it is asked

    def _log_move(self, offer: Offer, reason: str) -> None:
        if reason:
            change = "now leads" if self.election.is_holder else "no longer leads"
            self._node.log_event("info", f"{offer.name} {change} to this machine, because {reason}")

    def _make_responder(self, offer: Offer) -> Responder:
        node = self._node
        return Responder(offer.name, offer.port, node.identity, lambda: [each.id for each in node.engine.nodes()])


class _Pull:
    """The pull of the peers' changes, which runs once during each vacancy."""

    def __init__(self, node: ControlAccess) -> None:
        self._node = node
        self._task: asyncio.Task[None] | None = None

    @property
    def is_done(self) -> bool:
        if self._task is None or not self._task.done():
            return False
        self._task.result()  # a bug in it must not go unnoticed
        return True

    def follow(self, *, is_wanted: bool) -> None:
        if is_wanted and self._task is None:
            self._task = asyncio.create_task(catch_up(self._node))
        elif not is_wanted and self._task is not None:
            self._task.cancel()
            self._task = None
