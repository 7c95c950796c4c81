"""Remembers who was recently heard to answer for the pool's name. Times are seconds on a steady clock."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from ralnode.api import NodeId

SILENCE_SECONDS: Final = 8.0
"""A holder or a stranger that was not heard for this long has gone."""
_ECHO_SECONDS: Final = 2.0
"""The time after a goodbye in which a claim is ignored. Multicast DNS delays some answers by more than a second."""
_CONFLICT_SECONDS: Final = 10.0
"""A stranger must answer for this long to raise an alarm. A member looks like one for a moment during `rotate`."""
_MEMORY_SECONDS: Final = 20.0
"""The time for which an address is remembered, so that a lost packet does not end an alarm."""
_ADDRESSES_MAX: Final = 64
"""The most addresses that are remembered, since anybody on the LAN can send some."""


class Claim(NamedTuple):
    """A member's latest word that it holds the name."""

    heard_at: float
    seniority: tuple[int, ...] = ()
    """The values of its `Seniority`; empty while it knows of no other holder."""


class Sightings:
    """The claims of members, and the addresses that were given for the name."""

    def __init__(self) -> None:
        self._claims: dict[NodeId, Claim] = {}
        self._goodbyes: dict[NodeId, float] = {}
        self._member_addresses: dict[str, float] = {}
        self._other_addresses: dict[str, tuple[float, float]] = {}
        """The first and the last time of each address that no member has claimed."""

    def note_claim(self, node: NodeId, claim: Claim) -> None:
        if claim.heard_at - self._goodbyes.get(node, float("-inf")) >= _ECHO_SECONDS:
            self._claims[node] = claim

    def note_goodbye(self, node: NodeId, now: float) -> None:
        self._claims.pop(node, None)
        self._goodbyes[node] = now

    def note_member_addresses(self, addresses: Iterable[str], now: float) -> None:
        for address in addresses:
            self._member_addresses[address] = now
            self._other_addresses.pop(address, None)

    def note_address(self, address: str, now: float) -> None:
        since = now - _MEMORY_SECONDS
        self._member_addresses = {each: last for each, last in self._member_addresses.items() if last > since}
        others = self._other_addresses = {each: span for each, span in self._other_addresses.items() if span[1] > since}
        if address in others:
            others[address] = (others[address][0], now)
        elif address not in self._member_addresses and len(others) < _ADDRESSES_MAX:
            others[address] = (now, now)

    def claims(self, now: float, within_seconds: float = SILENCE_SECONDS) -> dict[NodeId, Claim]:
        return {node: claim for node, claim in self._claims.items() if now - claim.heard_at < within_seconds}

    def stranger(self, now: float) -> str:
        """Return the address of a device outside the pool that answers for the name, or ""."""
        heard = (each for each, (_, last) in self._other_addresses.items() if now - last < SILENCE_SECONDS)
        return min(heard, default="")

    def lasting_stranger(self, now: float) -> str:
        """Return the address of a stranger that keeps answering, or ""."""
        heard = (
            address
            for address, (first, last) in self._other_addresses.items()
            if last - first >= _CONFLICT_SECONDS and now - last < _MEMORY_SECONDS
        )
        return min(heard, default="")
