"""What `[node]` and `[use]` may say, as the frozen dataclasses that parsing.py fills and checks."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from ralnode.api import Address, Readers
from ralnode.api.limits import (
    BANDWIDTH_BYTES_PER_SECOND_MIN,
    CAPACITY_BYTES_MIN,
    COPIES_MAX,
    DISK_TIMEOUT_SECONDS,
    GIB,
    GRACE_LAST_COPY_SECONDS,
    GRACE_SECONDS,
    NAME_BYTES_MAX,
)
from ralnode.api.peer_text import GOSSIP_PORT, PAGE_PORT, TRANSPORT_PORT, parse_peer, split_peers
from ralnode.api.quantities import parse_rate


class KnownPeer(Address):
    """As an Address, but the port may be left out: then it is the usual one."""

    __slots__ = ()

    @classmethod
    def parse(cls, text: str) -> KnownPeer:
        """Read one peer, as `parse_peer` does. Raises ValueError."""
        return cls(*parse_peer(text))

    @classmethod
    def parse_several(cls, text: str) -> list[KnownPeer]:
        """Read all peers that a text lists. Raises ValueError."""
        return [cls.parse(each) for each in split_peers(text)]


class Bandwidth(int):
    """Bytes per second; 0 is no limit."""

    __slots__ = ()

    @classmethod
    def parse(cls, text: str) -> Bandwidth:
        """Read a rate, or `off`. Raises ValueError."""
        if text.strip().lower() == "off":
            return cls()
        if (rate := parse_rate(text)) < BANDWIDTH_BYTES_PER_SECOND_MIN:
            raise ValueError('must be at least 500kB/s (4Mbit/s), or writes would time out; "off" is no limit')
        return cls(rate)


@dataclass(frozen=True, slots=True)
class NodeOptions:
    """`[node]`. `config.load` fills in `name` and `data_dir`."""

    name: str = ""
    group: str = "ralnode"
    """Nodes find each other by mDNS only within a group; the secret decides who may join."""
    zone: str = ""
    """Copies are spread over zones, e.g. "cellar"."""
    data_dir: Path | None = None
    sources_dir: Path | None = None
    """Everything in it is seeded by reference, and watched."""
    listen_host: str = "0.0.0.0"
    announce: tuple[KnownPeer, ...] = ()
    """Addresses to tell the peers when they cannot see the right one (NAT)."""
    transport_port: int = TRANSPORT_PORT
    gossip_port: int = GOSSIP_PORT
    page_port: int = PAGE_PORT
    capacity_bytes: int | None = None
    """Left out: half of the free space at the first start, written down then."""
    disk_floor_bytes: int = GIB
    """Never fill the disk further than to this much free space."""
    known_peers: tuple[KnownPeer, ...] = ()
    join_code: str = ""
    secret_file: Path | None = None
    copies: int = 2
    """Of a source that does not say otherwise."""
    readers: Readers | None = None
    """Who may read files without a password, on this machine alone. Left out: as `ralnode share` says for the pool."""
    repair_grace_seconds: float = GRACE_SECONDS
    """A dead node's share moves on after this long while two live copies remain, …"""
    repair_grace_last_copy_seconds: float = GRACE_LAST_COPY_SECONDS
    """… and after this long when one is left."""
    log_level: Literal["debug", "info", "warning", "error"] = "info"
    host: str = ""
    """Nodes with one host count as one machine. Left out: a hash of the machine id and the host name."""
    bandwidth_limit: Bandwidth | None = None
    """For copies, in each direction."""
    tls_certificate: Path | None = None
    """For every listener whose own table names none."""
    tls_key: Path | None = None
    """Left out: it is in the certificate's file."""
    disk_timeout_seconds: float = DISK_TIMEOUT_SECONDS
    """A disk that leaves one operation unanswered for this long counts as failed until it answers."""

    def __post_init__(self) -> None:
        for key in ("name", "group", "zone", "host"):
            _check_word(key, getattr(self, key))
        if self.capacity_bytes is not None and self.capacity_bytes < CAPACITY_BYTES_MIN:
            raise ValueError(
                f"capacity_bytes = {self.capacity_bytes}: less than {CAPACITY_BYTES_MIN:,} (10 MB) is too small. "
                "A number alone counts bytes; add a unit, as in 500GB"
            )
        if not 1 <= self.copies <= COPIES_MAX:
            raise ValueError(f"copies = {self.copies}: from 1 to {COPIES_MAX} copies can be kept")
        if self.disk_timeout_seconds <= 0:
            raise ValueError("disk_timeout must be longer than 0 seconds, or every disk would count as failed")
        if self.tls_key and not self.tls_certificate:
            raise ValueError("tls_key is set and tls_certificate is not: set both, or neither")
        if not self.group:
            raise ValueError("group must not be empty")


@dataclass(frozen=True, slots=True)
class UseOptions:
    """`[use]`: names of providers. None leaves the choice to the defaults."""

    storage: str | None = None
    transport: str | None = None
    gossip: str | None = None
    planner: str | None = None
    discovery: tuple[str, ...] | None = None
    gateway: tuple[str, ...] | None = None
    ui: tuple[str, ...] | None = None
    service: tuple[str, ...] | None = None

    def names(self, role: str) -> tuple[str, ...] | None:
        """What was chosen for a role, one name for an exclusive one; None when nothing was said."""
        value = getattr(self, role)
        return (value,) if isinstance(value, str) else value


def _check_word(key: str, value: str) -> None:
    """Names reach pages and terminals of other people, so no control characters; and they fit a record."""
    if len(value.encode()) > NAME_BYTES_MAX // 4 or not value.isprintable() or value != value.strip():
        raise ValueError(
            f"{key} = {value!r}: must be printable, at most {NAME_BYTES_MAX // 4} bytes, without spaces around it"
        )
