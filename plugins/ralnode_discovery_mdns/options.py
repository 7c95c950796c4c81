"""`[discovery.mdns]`."""

from __future__ import annotations

from dataclasses import dataclass

from ralnode.api import ConfigError


@dataclass(frozen=True, slots=True)
class MdnsOptions:
    announce_seconds: float = 10.0
    """python-zeroconf asks only in its first 14 s: a node whose link was down then is found by what others repeat."""
    lookup_seconds: float = 3.0
    """To ask for the rest of an announcement that came in part."""

    def __post_init__(self) -> None:
        if self.announce_seconds <= 0 or self.lookup_seconds <= 0:
            raise ConfigError("[discovery.mdns] announce_seconds and lookup_seconds must be above 0")
