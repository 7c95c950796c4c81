"""Runs a gossip plugin of the first release, which spreads two version numbers for each node where the current
interface has one. plugins.py recognises such a plugin and wraps it in `GossipAdapter`.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple

from ralnode.api.model import Address, Instant, NodeId
from ralnode.api.roles.gossip import GaugingGossip, GossipOutput, Member, VersionHeard
from ralnode.util.optional import offers


class Versions(NamedTuple):
    """An author's highest record number and highest holdings number. Nodes now give one version for both."""

    records: int
    holdings: int


@dataclass(frozen=True, slots=True)
class VersionsHeard:
    """The output with which an old plugin reports an author's versions. The adapter turns it into `VersionHeard`."""

    author: NodeId
    versions: Versions


class GossipAdapter:
    """A wrapper that makes an old plugin a `Gossip`, and a `GaugingGossip` if the plugin has gauges."""

    def __init__(self, gossip: Any) -> None:
        self._gossip = gossip
        if offers(gossip, GaugingGossip):
            self.gauges = gossip.gauges  # isinstance with a protocol does not ask __getattr__

    if not TYPE_CHECKING:  # mypy must see only the members that `isinstance` sees

        def __getattr__(self, name: str) -> Any:
            return getattr(self._gossip, name)

    def start(self, me: Member, now: Instant) -> list[GossipOutput]:
        return _converted(self._gossip.start(me, now))

    def tick(self, now: Instant) -> list[GossipOutput]:
        return _converted(self._gossip.tick(now))

    def datagram_received(self, data: bytes, sender: Address, now: Instant) -> list[GossipOutput]:
        return _converted(self._gossip.datagram_received(data, sender, now))

    def exchange_received(self, data: bytes, sender: NodeId, seen_at: Address, now: Instant) -> list[GossipOutput]:
        return _converted(self._gossip.exchange_received(data, sender, seen_at, now))

    def announce(self, author: NodeId, version: int, now: Instant) -> list[GossipOutput]:
        return _converted(self._gossip.announce(author, Versions(version, version), now))

    def leave(self, now: Instant) -> list[GossipOutput]:
        return _converted(self._gossip.leave(now))


def _converted(outputs: list[GossipOutput | VersionsHeard]) -> list[GossipOutput]:
    return [
        VersionHeard(each.author, each.versions.records) if isinstance(each, VersionsHeard) else each
        for each in outputs
    ]
