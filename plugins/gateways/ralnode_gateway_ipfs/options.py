"""The options of the IPFS gateway, from the table `[gateway.ipfs]` of the configuration file.

The settings reference shows the docstring of a field unless `packaging/ralnode.toml` has a comment for it.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final


class DefaultPort(int):
    """A port that the owner has not chosen. A port from the configuration is a plain `int`, even if it is equal."""


DEFAULT_PORT: Final = DefaultPort(8080)


@dataclass(frozen=True, slots=True)
class IpfsOptions:
    """The gateway's ports, limits and behaviour. Access is set elsewhere: by `ralnode share` for the pool, and by
    `[node] readers` for one machine.
    """

    port: int = DEFAULT_PORT
    """The TCP port; 0 picks a free one."""
    no_fetch: bool = False
    """Serve only blocks that this node holds; never ask the other nodes for them."""
    convert: bool = False
    """Give IPLD documents and UnixFS nodes as DAG-JSON or DAG-CBOR on request; else that is 406 (IPIP-524)."""
    connections_max: int = 128
    """The limit on open connections, counted over both ports."""
    requests_max: int = 32
    """The limit on requests that are answered at the same time."""
    requests_waiting_max: int = 512
    """The limit on requests that wait, for up to 10 s, to be answered. Further ones get status 429."""
    tls_certificate: str = ""
    """PEM file with a certificate of your own, the chain behind it: then the same is served over TLS, too."""
    tls_key: str = ""
    """PEM file with the key for it, if that is not in the same file."""
    tls_port: int = 8443
    """The port for TLS; 0 picks a free one."""
