"""Decides whether this machine holds the pool's name.

The candidates agree by multicast DNS, so the name follows what devices can really reach, and each LAN gets its
own holder.

1. The holder announces the name every three seconds, and keeps it until it fails.
2. A candidate that misses an announcement asks every second. After eight silent seconds the name is vacant.
3. It asks three more times, and once more for each step of its rank, which puts the machines that serve most first
   (standbys.py). Then it catches up with its peers and claims the name.
4. Of two holders, the one with the higher id yields. A holder also yields to a standby that would serve more. It then
   waits eight seconds longer than the others, who may have missed its goodbye.
5. Nobody claims a name for which a stranger, a device outside the pool, answers. A holder keeps its name, so that
   the stranger does not get all visitors.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from itertools import count
from typing import Final, NamedTuple

from ralnode.api import LocalError, NodeId
from ralnode.control.access import ControlAccess
from ralnode.util.ticks import next_tick
from ralnode_address.peers import catch_up
from ralnode_address.responder import FloatingAddress, Responder
from ralnode_address.rivals import Rivals
from ralnode_address.sightings import SILENCE_SECONDS

TICK_SECONDS: Final = 1.0
_ANNOUNCE_TICKS: Final = 3
_PROBE_COUNT: Final = 3
_MEETING_SECONDS: Final = 10.0
"""The time that a node which has just started allows for meeting a peer, before it claims the name alone."""
_RETRY_SECONDS: Final = 10.0


class Offer(NamedTuple):
    """The records that a candidate would publish."""

    name: str
    port: int
    addresses: tuple[str, ...]


class Election:
    """One node's part in the election.

    `offer` returns None while the node is no candidate. `floating_address` returns the pool's IP address if the name
    should give that instead of the machine's own.
    """

    def __init__(
        self,
        node: ControlAccess,
        offer: Callable[[], Offer | None],
        floating_address: Callable[[], FloatingAddress | None],
        rivals: Rivals,
    ) -> None:
        self._node = node
        self._offer = offer
        self._floating_address = floating_address
        self._rivals = rivals
        self._responder: Responder | None = None
        self._held: Offer | None = None
        self._yielded_at = float("-inf")
        self.fault = ""
        """The reason why multicast DNS cannot be used."""

    @property
    def is_holder(self) -> bool:
        return self._held is not None and self._held == self._offer()

    @property
    def knows_holder(self) -> bool:
        return self.is_holder or bool(self.heard_holders)

    @property
    def heard_holders(self) -> list[NodeId]:
        return self._responder.sightings.holders(time.monotonic()) if self._responder else []

    @property
    def conflict(self) -> str:
        """The address of a stranger that keeps answering for the name, or ""."""
        return self._responder.sightings.lasting_stranger(time.monotonic()) if self._responder else ""

    async def find_stranger(self, offer: Offer) -> str:
        """Ask for a name, and return the address of a device outside the pool that has it, or "". Raises LocalError."""
        responder = self._make_responder(offer)
        async with responder.open():
            for _ in range(_PROBE_COUNT):
                responder.ask()
                await asyncio.sleep(TICK_SECONDS)
            return responder.sightings.stranger(time.monotonic())

    async def run(self) -> None:
        """Take part until cancelled."""
        engine, deadline = self._node.engine, time.monotonic() + _MEETING_SECONDS
        while True:
            await next_tick(TICK_SECONDS)
            is_meeting = len(engine.nodes()) > 1 and not engine.live_storing() and time.monotonic() < deadline
            if is_meeting or not (offer := self._offer()):
                continue
            try:
                await self._take_part(offer)
            except LocalError as error:
                self.fault = str(error)
                await asyncio.sleep(_RETRY_SECONDS)

    async def _take_part(self, offer: Offer) -> None:
        responder = self._make_responder(offer)
        async with responder.open():
            self._responder, self.fault = responder, ""
            try:
                if await self._await_vacancy(responder, offer):
                    await self._hold(responder, offer)
            finally:
                self._responder = self._held = None

    async def _await_vacancy(self, responder: Responder, offer: Offer) -> bool:
        """Return True when this node should claim the name, and False when its offer has changed."""

        def is_vacant() -> bool:
            now = time.monotonic()
            is_heard = responder.sightings.holders(now) or responder.sightings.stranger(now)
            has_just_yielded = now - self._yielded_at < SILENCE_SECONDS
            return not (is_heard or has_just_yielded or self._rivals.is_name_taken())

        unanswered_count = 0
        while self._offer() == offer:
            if not responder.sightings.holders(time.monotonic(), (_ANNOUNCE_TICKS + 1) * TICK_SECONDS):
                responder.ask()
            await asyncio.sleep(TICK_SECONDS)
            unanswered_count = unanswered_count + 1 if is_vacant() else 0
            if unanswered_count >= _PROBE_COUNT and unanswered_count >= _PROBE_COUNT + self._rivals.rank():
                await catch_up(self._node)
                if is_vacant():
                    return self._offer() == offer
        return False

    async def _hold(self, responder: Responder, offer: Offer) -> None:
        self._held = offer  # the root unit probes for the IP address while the name is announced
        await responder.claim(self._floating_address())
        self._node.log_event("info", f"{offer.name} now leads to this machine")
        for tick in count(1):
            await asyncio.sleep(TICK_SECONDS)
            is_outranked = any(each < self._node.identity.id for each in responder.sightings.holders(time.monotonic()))
            if is_outranked or self._offer() != offer:
                break
            if self._rivals.should_yield():
                self._yielded_at = time.monotonic()
                break
            await responder.redirect(self._floating_address())
            if tick % _ANNOUNCE_TICKS == 0:
                responder.announce()
            if tick % (2 * _ANNOUNCE_TICKS) == 0:
                responder.ask()  # a stranger speaks only when it is asked
        self._node.log_event("info", f"{offer.name} no longer leads to this machine")

    def _make_responder(self, offer: Offer) -> Responder:
        return Responder(*offer, self._node.identity, lambda: [each.id for each in self._node.engine.nodes()])
