"""`StaticOptions` holds and validates the settings of the configuration's `[discovery.static]` section, for
`StaticDiscovery`.
"""

from __future__ import annotations

from dataclasses import dataclass

from ralnode.api import Address, ConfigError
from ralnode.api.peer_text import is_ip, parse_peer, split_peers


@dataclass(frozen=True, slots=True)
class StaticOptions:
    peers: tuple[str, ...] = ()
    """`host`, `host:port` or `[v6]:port` of other nodes' transport, beside `[node] known_peers`."""
    interval_seconds: float = 30.0
    """The interval at which the whole list is tried again, since a peer may have been switched on."""
    jitter_share: float = 0.2
    """The interval varies by this share either way, so that nodes started together do not dial together."""

    def __post_init__(self) -> None:
        if self.interval_seconds <= 0 or not 0 <= self.jitter_share < 1:
            raise ConfigError("[discovery.static] interval_seconds must be above 0 and jitter_share from 0 to below 1")
        self.addresses()

    def addresses(self) -> tuple[Address, ...]:
        """Parse `peers`, or raise a ConfigError that names the entry that is not an address."""
        return tuple(_parse(each) for text in self.peers for each in split_peers(text))


def _parse(text: str) -> Address:
    try:
        # Here the last group of an IPv6 address without brackets is its port.
        return Address.parse(text) if is_ip(text.rpartition(":")[0]) else parse_peer(text)
    except ValueError as error:
        raise ConfigError(f"[discovery.static] peers: {error}; write it as 192.168.1.5:10090") from error
