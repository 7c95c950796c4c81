"""`NearAddresses` finds the address of each peer on a LAN that this machine shares, so that traffic avoids a VPN.

An address in one of this machine's subnets is only a candidate, because two homes often use the same numbers. It is
preferred once the peer has answered there. The preference ends when a connection falls back to another address.
"""

from __future__ import annotations

from collections.abc import Sequence
from ipaddress import ip_address, ip_network
from typing import Final

from ralnode.api import Address, NodeId, Peer

_PROBE_SECONDS: Final = 30.0
"""The pause between two trials of a peer's candidates. A trial of a wrong address only costs a connection attempt."""


class NearAddresses:
    """The confirmed LAN address of each peer, and the schedule for trying the candidates of the others."""

    def __init__(self) -> None:
        self.networks: tuple[str, ...] = ()
        """The subnets of this machine's LAN interfaces."""
        self.confirmed: dict[NodeId, Address] = {}
        self._probed_at: dict[NodeId, float] = {}

    def answered(self, node: NodeId, asked: Peer, seen_at: Address) -> None:
        """Note that `node` answered at `seen_at` when the addresses of `asked` were tried in order."""
        confirmed = self.confirmed.get(node)
        if confirmed != seen_at and asked.id is not None and asked.addresses[:1] == (confirmed,):
            del self.confirmed[node]
            confirmed = None
        if self._is_better(seen_at, confirmed):
            self.confirmed[node] = seen_at

    def due_probes(self, node: NodeId, published: Sequence[Address], now_seconds: float) -> list[Address]:
        """Return the addresses of a peer that would be better than its confirmed one, unless they were tried lately."""
        if now_seconds < self._probed_at.get(node, float("-inf")) + _PROBE_SECONDS:
            return []
        better = [address for address in published if self._is_better(address, self.confirmed.get(node))]
        if better:
            self._probed_at[node] = now_seconds
        return better

    def _is_better(self, address: Address, confirmed: Address | None) -> bool:
        """Tell whether an address is on a shared LAN and beats `confirmed`. IPv4 beats IPv6, because gossip passes the
        address on to nodes that may have only IPv4.
        """
        if not self.networks or (confirmed is not None and (":" in address.host or ":" not in confirmed.host)):
            return False
        try:
            ip = ip_address(address.host)
        except ValueError:
            return False
        return any(ip in ip_network(network) for network in self.networks)
