"""`HttpOptions` holds the settings of the configuration's `[transport.http]` section. The limits that cannot be set are
in bounds.py.
"""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class HttpOptions:
    connections_max: int = 256
    """At most this many connections to this node may be open. A pool of 50 nodes needs about 100."""
    requests_per_peer_max: int = 16
    """The node answers at most this many requests of one peer at a time. Any more get status 429."""
    requests_max: int = 64
    """The node answers at most this many requests of all peers at a time. Any more get status 503."""
    accepts_per_second: float = 50.0
    """One address may open this many connections a second, with bursts of four times as many."""
    connect_timeout_seconds: float = 3.0
    """The node tries one address of a peer for this long before it tries the next."""
    stall_timeout_seconds: float = 30.0
    """The node gives up a transfer that makes no progress for this long."""

    def __post_init__(self) -> None:
        for name in ("accepts_per_second", "connect_timeout_seconds", "stall_timeout_seconds"):
            if not getattr(self, name):
                raise ValueError(f"{name} = 0: with that no node could be reached")
