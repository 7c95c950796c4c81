"""Who is there, in seconds: members as gossip reports them, and where to reach them. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from ralnode.api import Address, Instant, Liveness, Member, NodeId, NodeInfo, Peer
from ralnode.engine.cluster.node_records import NodeRecords

LIVE: Final = (Liveness.ALIVE, Liveness.SUSPECT)


class Membership:
    """Follows `MemberChanged`; nodes known only from the catalogue count as dead until heard of."""

    def __init__(self, me: NodeId, node_records: NodeRecords) -> None:
        self.me = me
        self._node_records = node_records
        self._members: dict[NodeId, Member] = {}
        self._heard_at: dict[NodeId, float] = {}
        self._live: list[NodeId] | None = None
        self._live_others: list[NodeId] | None = None
        self._live_peers: list[Peer] | None = None
        self._peers: dict[NodeId, tuple[Member | None, NodeInfo | None, Peer]] = {}
        """Made from these; asked for on every event."""

    def changed(self, member: Member, now: Instant) -> Liveness | None:
        """Notes the news; returns what the node was before (None: unknown until now)."""
        before = self._members.get(member.id)
        self._members[member.id] = member
        self._live_peers = None
        if before is None or before.liveness is not member.liveness:
            self._live = self._live_others = None
        if member.liveness is not Liveness.DEAD:
            self._heard_at[member.id] = now.seconds
        return before.liveness if before else None

    def all(self) -> list[Member]:
        return list(self._members.values())

    def name(self, node: NodeId) -> str:
        """What it calls itself; empty if nothing was heard of it."""
        return self._members[node].name if node in self._members else ""

    def liveness(self, node: NodeId) -> Liveness:
        if node == self.me:
            return Liveness.ALIVE
        return self._members[node].liveness if node in self._members else Liveness.DEAD

    def silent_seconds(self, node: NodeId, now: Instant) -> float:
        """Since the last good news of it."""
        if self.liveness(node) is Liveness.ALIVE:
            return 0.0
        return now.seconds - self._heard_at.get(node, now.seconds)

    def records_changed(self) -> None:
        """Nodes say something new of themselves, perhaps other addresses."""
        self._live_peers = None

    def is_live(self, node: NodeId) -> bool:
        """Whether it is another node, believed alive or merely suspected."""
        return node in self._members and node != self.me and self._members[node].liveness in LIVE

    def has_died(self, node: NodeId) -> bool:
        """Whether it was alive since this node started, and is not now."""
        return node in self._heard_at and not self.is_live(node)

    def live(self) -> Sequence[NodeId]:
        """This node and the peers believed alive or merely suspected, sorted."""
        if self._live is None:
            self._live = sorted([self.me, *(m.id for m in self._members.values() if m.liveness in LIVE)])
        return self._live

    def live_others(self) -> Sequence[NodeId]:
        if self._live_others is None:
            self._live_others = [node for node in self.live() if node != self.me]
        return self._live_others

    def live_peers(self) -> Sequence[Peer]:
        if self._live_peers is None:
            self._live_peers = [self.peer(node) for node in self.live_others()]
        return self._live_peers

    def lost_peers(self) -> list[Peer]:
        """Known, not alive, with an address to try. Those that left for good too: should one have been started again, it
        may know none that is still there. Forgotten ones likewise."""
        known = {*self._node_records.known(), *self._members}
        lost = [node for node in sorted(known) if node != self.me and not self.is_live(node)]
        return [peer for peer in map(self.peer, lost) if peer.addresses]

    def peer(self, node: NodeId) -> Peer:
        """With every address known of that node, the one membership uses first."""
        member, info = self._members.get(node), self._node_records.node_info(node)
        known = self._peers.get(node)
        if known is None or known[0] is not member or known[1] is not info:
            known = self._peers[node] = (member, info, _peer(node, member, info))
        return known[2]


def _peer(node: NodeId, member: Member | None, info: NodeInfo | None) -> Peer:
    addresses = [Address(member.address.host, member.transport_port)] if member else []
    addresses += [address for address in (info.addresses if info else ()) if address not in addresses]
    return Peer(node, tuple(addresses))
