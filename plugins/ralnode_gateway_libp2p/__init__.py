"""For IPFS nodes on the same network: they find this node by themselves and read from it, and it reads from them. libp2p, Bitswap, mDNS, DHT."""

from __future__ import annotations

from ralnode.api import Context, Gateway, Provider, hookimpl
from ralnode_gateway_libp2p.gateway import Libp2pGateway
from ralnode_gateway_libp2p.options import Libp2pOptions


@hookimpl
def provide_gateway() -> Provider[Gateway]:
    return Provider("libp2p", _build, Libp2pOptions, "IPFS nodes on this network, found by themselves: Kubo, Helia")


def _build(context: Context, options: Libp2pOptions) -> Gateway:
    return Libp2pGateway(context, options)
