"""The plugin that makes a node a libp2p peer, so that IPFS nodes such as Kubo and Helia can find it and exchange blocks
with it.

It has its own small libp2p stack. From the bottom up, that is TCP (`tcp.py`), encryption (`noise.py`), streams
(`yamux.py`) and the host (`host.py`). Bitswap (`bitswap_server.py`, `bitswap_client.py`), mDNS (`discovery.py`) and the DHT
(`kad*.py`) run on top. Start reading at `gateway.py`, which puts them together.
"""

from __future__ import annotations

from ralnode.api import Gateway, Provider, hookimpl
from ralnode_gateway_libp2p.gateway import Libp2pGateway
from ralnode_gateway_libp2p.options import Libp2pOptions


@hookimpl
def provide_gateway() -> Provider[Gateway]:
    return Provider(
        "libp2p", Libp2pGateway, Libp2pOptions, "IPFS nodes on this network, found by themselves: Kubo, Helia"
    )
