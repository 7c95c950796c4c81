"""The options of the libp2p plugin, from the table `[gateway.libp2p]` of the configuration file.

The settings reference shows the docstring of a field unless `packaging/ralnode.toml` has a comment for it.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

from ralnode.api import ConfigError
from ralnode_gateway_libp2p import multiaddr, peerid
from ralnode_gateway_libp2p.multiaddr import Multiaddr
from ralnode_gateway_libp2p.peerid import PeerId


@dataclass(frozen=True, slots=True)
class Libp2pOptions:
    """The plugin's port, its allowed peers, and its use of the public DHT. Whether peers may read at all is set with
    `ralnode share`.
    """

    port: int = 4002
    """The gateway listens at this TCP port; Kubo uses 4001. If the port is taken, the gateway announces a free one."""
    peers: tuple[str, ...] = ()
    """Only the peers with these ids (12D3KooW…) may connect. An empty list sets no such limit."""

    dht: Literal["lan", "public"] = "lan"
    """With "lan", `ralnode add --from ipfs` searches only your network. With "public" it also searches worldwide."""
    bootstrap: tuple[str, ...] = ()
    """Searches in the public DHT begin at these servers. `ipfs bootstrap list` prints suitable addresses."""
    announce: tuple[str, ...] = ()
    """The internet reaches this node at these addresses (/ip4/…/tcp/…), such as a forwarded port. If you set one and
    run `ralnode share lan`, everybody in the world can find and read the files whose CID they know.
    """

    def __post_init__(self) -> None:
        if not 0 <= self.port <= 65_535:
            raise ConfigError(f"[gateway.libp2p] port = {self.port} is not a port; 4002 is usual, 0 picks a free one")
        self.allowed()
        self.reachable_at()
        if self.dht == "public" and not self.bootstrap_servers():
            raise ConfigError(
                '[gateway.libp2p] dht = "public" needs servers to begin with: copy lines with /ip4/ and /tcp/ of `ipfs bootstrap list` into bootstrap'
            )
        if self.announce and self.dht != "public":
            raise ConfigError('[gateway.libp2p] announce is for the public DHT: set dht = "public", too')

    def allowed(self) -> frozenset[PeerId]:
        """Return the ids of the peers that may connect; an empty set allows all. Raises ConfigError for a
        malformed id.
        """
        try:
            return frozenset(map(peerid.parse, self.peers))
        except ValueError as error:
            raise ConfigError(f"[gateway.libp2p] peers: {error}") from None

    def bootstrap_servers(self) -> list[Multiaddr]:
        """Return the bootstrap servers. Raises ConfigError if an address is malformed or lacks a peer id."""
        found = _parse_addresses("bootstrap", self.bootstrap)
        if not all(address.peer for address in found):
            raise ConfigError("[gateway.libp2p] bootstrap: an address ends with /p2p/ and the id of the server")
        return found

    def reachable_at(self) -> list[Multiaddr]:
        """Return the addresses to announce in the public DHT. Raises ConfigError if one is malformed or is a DNS
        name.
        """
        found = _parse_addresses("announce", self.announce)
        if any(str(address).startswith("/dns/") for address in found):
            raise ConfigError("[gateway.libp2p] announce: an IP address, such as /ip4/203.0.113.7/tcp/4002")
        return found


def _parse_addresses(key: str, texts: tuple[str, ...]) -> list[Multiaddr]:
    try:
        return [multiaddr.parse(text) for text in texts]
    except ValueError as error:
        raise ConfigError(f"[gateway.libp2p] {key}: {error}") from None
