"""`SwimOptions` holds the settings of the configuration's `[gossip.swim]` section. The plugin's fixed limits are here
too.

The defaults follow the LAN profile of hashicorp/memberlist (config.go) and Lifeguard (arXiv 1707.00788). Tests and the
demo shorten the times. All nodes of a pool should use the same values.
"""

from __future__ import annotations

from dataclasses import dataclass, fields
from typing import Final

from ralnode.api import ConfigError
from ralnode.api.limits import AUTHORS_MAX, MIB, SYNC_BYTES_MAX

MEMBERS_MAX: Final = AUTHORS_MAX
"""The most nodes in the table, including dead ones. Without a limit, a hostile member could invent any number."""

NAME_BYTES_MAX: Final = 64
"""The longest node name in a signed record. Eight records must fit into one packet."""

HOST_BYTES_MAX: Final = 64
"""The longest host. An IPv6 literal with its scope takes at most 46 bytes."""

RECORD_BYTES_MAX: Final = 512
"""The largest signed record. An `alive` record takes 230 bytes with the longest name and host; the rest is for later
versions.
"""

ROW_BYTES_MAX: Final = 2 * RECORD_BYTES_MAX + 512
"""The largest row of an exchanged table: two records with their signatures, and a host."""

RUMOURS_PER_PACKET_MAX: Final = 64
"""The most rumours in a packet, which bounds a receiver's work. A full packet could hold 87 of the smallest (13
bytes).
"""

EXCHANGE_BYTES_MAX: Final = SYNC_BYTES_MAX // 4
EXCHANGE_DEPTH_MAX: Final = 6
WHOLE_TABLE_MEMBERS: Final = 32
"""The most nodes for which every exchange carries the whole table (8 kB). A larger table, 0.2 MB at 1,000 nodes, is
sent only after fingerprints have differed.
"""

VERIFIES_PER_EXCHANGE_MAX: Final = 256
"""The most signature checks in one exchange. At 0.12 ms each, they hold the event loop for 32 ms. The remaining rows
wait for the next exchange.
"""

RELAYS_MAX: Final = 256
"""The most indirect probes that this node runs for others at once."""

SESSIONS_MAX: Final = 2 * AUTHORS_MAX
"""The most senders whose keys and replay windows are kept. Only members of the pool can create such a session."""

COUNT_PER_SESSION_MAX: Final = 2**32 - 1
"""The most packets under one key (49 days at 1,000 a second). The boot number is raised before that."""

assert EXCHANGE_BYTES_MAX >= 4 * MIB, "10,000 members of 300 B must fit"


@dataclass(frozen=True, slots=True)
class SwimOptions:
    """The settings of the gossip protocol. Times are in seconds, and rates are per second."""

    probe_interval_seconds: float = 1.0
    """The node pings one of its peers at this interval."""
    probe_timeout_seconds: float = 0.5
    """If a peer does not answer a ping within this time, the node asks other peers to ping it."""
    indirect_checks: int = 3
    """The node asks this many other peers to ping a silent peer."""
    nack_share: float = 0.8
    """A node that pings on behalf of another reports "no answer yet" after this fraction of the probe timeout, so that
    the report arrives before the probe interval ends.
    """
    suspicion_multiplier: int = 4
    """In a pool of N nodes, a silent node is suspected for at least this number × max(1, log10 N) probe intervals
    before it counts as dead. That minimum applies once enough peers confirm the suspicion: this number minus two.
    """
    suspicion_max_factor: int = 6
    """A suspicion that no peer confirms lasts up to this many times the minimum."""
    awareness_max: int = 8
    """A node that finds itself slow lengthens its probe interval and timeout by up to this factor."""
    retransmit_multiplier: int = 4
    """In a pool of N nodes, a node sends each update this number × ceil(log10(N + 1)) times."""
    gossip_interval_seconds: float = 0.2
    """The node sends its pending updates at this interval."""
    gossip_nodes: int = 3
    """The node sends each round of updates to this many random peers."""
    dead_kept_seconds: float = 24 * 3600.0
    """The node remembers a dead or departed peer for this long, so that a long network partition can heal."""
    late_tick_seconds: float = 0.25
    """If a timer is late by more than this, the node considers itself slow and gives its peers more time to answer."""
    renew_pause_seconds: float = 30.0
    """While another machine uses this node's identity, the node waits this long between changes of its boot number."""
    packets_per_second_per_host: float = 500.0
    """The node accepts this many packets a second from one address, and drops the rest."""
    packets_burst_per_host: float = 1000.0
    """One address may send this many packets in a burst before that rate applies."""
    strangers_per_second: float = 500.0
    """The node examines at most this many packets a second from all unknown or restarted senders together. Each such
    packet costs a key derivation before it can be refused.
    """

    def __post_init__(self) -> None:
        for field in fields(self):
            if getattr(self, field.name) <= 0:
                raise ConfigError(f"[gossip.swim] {field.name} must be above 0, not {getattr(self, field.name)}")
        if self.probe_timeout_seconds >= self.probe_interval_seconds:
            raise ConfigError("[gossip.swim] probe_timeout_seconds must be below probe_interval_seconds")
        if self.nack_share >= 1:
            raise ConfigError("[gossip.swim] nack_share must be below 1")
