"""The content of mDNS announcements, which `MdnsDiscovery` sends and reads, and the settings of `[discovery.mdns]`.

An announcement holds the node's addresses, the transport's port, an opaque instance name, and a group tag. The tag is
derived from the cluster's secret, so only members recognise it. Node names, node ids and the cluster's name are not
revealed.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from zeroconf import ServiceInfo
from zeroconf.asyncio import AsyncServiceInfo

from ralnode.api import Address, ConfigError, Hint, Identity

SERVICES_MAX: Final = 1000
"""The most announcements of this cluster that are remembered. The oldest is dropped first."""

LOOKUPS_MAX: Final = 16
"""The most incomplete announcements that are looked up at once. Further ones wait until they are repeated."""

ADDRESSES_MAX: Final = 8
"""The most addresses taken from one announcement."""


@dataclass(frozen=True, slots=True)
class MdnsOptions:
    announce_seconds: float = 10.0
    """The node repeats its announcement at this interval. Nodes search only in their first 14 seconds, so a node whose
    network was down then depends on these repeats.
    """
    lookup_seconds: float = 3.0
    """The node spends at most this long on looking up the rest of an incomplete announcement."""

    def __post_init__(self) -> None:
        if self.announce_seconds <= 0 or self.lookup_seconds <= 0:
            raise ConfigError("[discovery.mdns] announce_seconds and lookup_seconds must be above 0")


SERVICE_TYPE: Final = "_ralnode._tcp.local."
ORIGIN: Final = "mdns"
_TAG_KEY: Final = b"g"
_TAG_BYTES: Final = 8


def group_tag(identity: Identity) -> bytes:
    """Return the tag that all nodes of this cluster share. Outsiders cannot tell from it which cluster that is."""
    return identity.derive("mdns-v1", length=_TAG_BYTES).hex().encode()


def describe(identity: Identity, port: int, addresses: Sequence[str]) -> AsyncServiceInfo:
    """Build this node's announcement. Its instance name survives a restart, so that no stale duplicate stays in
    caches.
    """
    instance = identity.derive("mdns-v1", identity.id, _TAG_BYTES).hex()
    return AsyncServiceInfo(
        SERVICE_TYPE,
        f"{instance}.{SERVICE_TYPE}",
        port=port,
        properties={_TAG_KEY: group_tag(identity)},
        server=f"{instance}.local.",
        parsed_addresses=list(addresses),
    )


def hints_of(info: ServiceInfo, tag: bytes) -> list[Hint]:
    """Return the addresses in an announcement, or none if it belongs to another cluster or has no port."""
    if info.properties.get(_TAG_KEY) != tag or not info.port:
        return []
    hosts = info.parsed_scoped_addresses()[:ADDRESSES_MAX]
    return [Hint(Address(host, info.port), ORIGIN) for host in hosts]
