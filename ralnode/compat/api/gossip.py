"""Runs a gossip plugin of release 5bd0c8b, which spreads two version numbers where there is now one."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, NamedTuple

from ralnode.api.model import Address, Instant, NodeId
from ralnode.api.roles.gossip import GossipOutput, Member, VersionHeard


class Versions(NamedTuple):
    """An author's highest record number and highest holdings number. Nodes now give one version for both."""

    records: int
    holdings: int


@dataclass(frozen=True, slots=True)
class VersionsHeard:
    """The predecessor of `VersionHeard`."""

    author: NodeId
    versions: Versions


class GossipAdapter:
    """Implements `Gossip`, and `GaugingGossip` if the plugin does."""

    def __init__(self, gossip: Any) -> None:
        self._gossip = gossip
        if hasattr(gossip, "gauges"):
            self.gauges = gossip.gauges  # isinstance with a protocol does not ask __getattr__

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
