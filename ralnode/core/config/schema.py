"""Defines the settings of the sections `[node]` and `[use]` as frozen dataclasses.

effective.py fills them from the file, the environment and the flags, and parsing.py checks each value against its
field's type.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from ralnode.api import Address, Readers, limits
from ralnode.text.peer_text import GOSSIP_PORT, PAGE_PORT, TRANSPORT_PORT, parse_peer, split_peers
from ralnode.util.quantities import parse_rate


class KnownPeer(Address):
    """A peer's address in the configuration. If the port is left out, it is the default transport port."""

    __slots__ = ()

    @classmethod
    def parse(cls, text: str) -> KnownPeer:
        """Parse one `HOST[:PORT]`. Raise ValueError if it is malformed."""
        return cls(*parse_peer(text))

    @classmethod
    def parse_several(cls, text: str) -> list[KnownPeer]:
        """Parse a text that lists several peers. Raise ValueError if any is malformed."""
        return [cls.parse(each) for each in split_peers(text)]


class Bandwidth(int):
    """A rate in bytes per second, where 0 means no limit."""

    __slots__ = ()

    @classmethod
    def parse(cls, text: str) -> Bandwidth:
        """Parse a rate or the word `off`. Raise ValueError if the rate is malformed or too low."""
        if text.strip().lower() == "off":
            return cls()
        if (rate := parse_rate(text)) < limits.BANDWIDTH_BYTES_PER_SECOND_MIN:
            raise ValueError('must be at least 500kB/s (4Mbit/s), or writes would time out; "off" is no limit')
        return cls(rate)


@dataclass(frozen=True, slots=True)
class NodeOptions:
    """The section `[node]`. `effective.load` fills in the defaults of `name` and `data_dir`."""

    name: str = ""
    group: str = "ralnode"
    """The name within which nodes find each other by mDNS. Only the secret decides who may join."""
    zone: str = ""
    """The machine's location, such as "cellar". Replicas are spread over zones."""
    data_dir: Path | None = None
    sources_dir: Path | None = None
    """A folder to watch. Its files are added to the pool as linked blocks."""
    listen_host: str = ""
    """The address to listen on. The default is every address, with IPv6 only for clients on the LAN."""
    announce: tuple[KnownPeer, ...] = ()
    """Addresses to publish to peers that cannot find the right one themselves, as behind NAT."""
    transport_port: int = TRANSPORT_PORT
    gossip_port: int = GOSSIP_PORT
    page_port: int = PAGE_PORT
    capacity_bytes: int | None = None
    """The space to share. The default is half of the free space at the first start, which is then saved."""
    disk_floor_bytes: int = limits.GIB
    """The free space that the node always leaves on the disk."""
    known_peers: tuple[KnownPeer, ...] = ()
    join_code: str = ""
    secret_file: Path | None = None
    no_encrypt: bool = False
    """Whether the node may join a pool with encrypted disks although its data folder is plain."""
    copies: int = 2
    """The number of replicas for files whose policy names none."""
    readers: Readers | None = None
    """The audience that may read files from this machine without a password. The default is the pool's choice (`ralnode
    share`).
    """
    repair_grace_seconds: float = limits.GRACE_SECONDS
    """The wait before a dead node's share is reassigned, while two live replicas remain."""
    repair_grace_last_copy_seconds: float = limits.GRACE_LAST_COPY_SECONDS
    """The wait before a dead node's share is reassigned, when only one live replica remains."""
    log_level: Literal["debug", "info", "warning", "error"] = "info"
    host: str = ""
    """The computer's name; nodes with the same host count as one. The default is a hash of machine id and host name."""
    bandwidth_limit: Bandwidth | None = None
    """The limit for replication traffic, in each direction."""
    tls_certificate: Path | None = None
    """The certificate for every gateway or page whose own table names none."""
    tls_key: Path | None = None
    """The certificate key. By default it is read from the certificate's file."""
    disk_timeout_seconds: float = limits.DISK_TIMEOUT_SECONDS
    """A disk that leaves one operation unanswered for this long counts as failed until it answers."""
    second_copy_wait_seconds: float = limits.SECOND_COPY_WAIT_SECONDS
    """The longest that a write waits for a second machine while none makes progress. With 0, writes do not wait."""

    def __post_init__(self) -> None:
        for key in ("name", "group", "zone", "host"):
            _check_label(key, getattr(self, key))
        if self.capacity_bytes is not None and self.capacity_bytes < limits.CAPACITY_BYTES_MIN:
            reason = f"less than {limits.CAPACITY_BYTES_MIN:,} (10 MB) is too small"
            advice = "A number alone counts bytes; add a unit, as in 500GB"
            raise OptionError("capacity_bytes", f"{reason}. {advice}", self.capacity_bytes)
        if not 1 <= self.copies <= limits.COPIES_MAX:
            raise OptionError("copies", f"from 1 to {limits.COPIES_MAX} copies can be kept", self.copies)
        if self.disk_timeout_seconds <= 0:
            raise OptionError("disk_timeout", "must be longer than 0 seconds, or every disk would count as failed")
        if self.tls_key and not self.tls_certificate:
            raise OptionError("tls_key", "is set and tls_certificate is not: set both, or neither")
        if not self.group:
            raise OptionError("group", "must not be empty")


class OptionError(ValueError):
    """A value in `[node]` is refused. `number` is that value, if the message quotes it as a number."""

    def __init__(self, key: str, reason: str, number: int | None = None) -> None:
        self.key, self.reason, self.number = key, reason, number
        super().__init__(f"{key} {reason}" if number is None else f"{key} = {number}: {reason}")


@dataclass(frozen=True, slots=True)
class UseOptions:
    """The section `[use]`, which names the providers for each role. None leaves the choice to the defaults."""

    storage: str | None = None
    transport: str | None = None
    gossip: str | None = None
    planner: str | None = None
    discovery: tuple[str, ...] | None = None
    gateway: tuple[str, ...] | None = None
    ui: tuple[str, ...] | None = None
    service: tuple[str, ...] | None = None

    def names(self, role: str) -> tuple[str, ...] | None:
        """Return the provider names configured for `role`, always as a tuple, or None if the role is not configured."""
        value = getattr(self, role)
        return (value,) if isinstance(value, str) else value


def _check_label(key: str, value: str) -> None:
    """Raise ValueError unless `value` is safe to show on other people's terminals and short enough for a node
    record.
    """
    if not value.isprintable() or len(value.encode()) > limits.NAME_BYTES_MAX // 4 or value != value.strip():
        rule = f"must be printable, at most {limits.NAME_BYTES_MAX // 4} bytes, without spaces around it"
        raise OptionError(key, f"= {value!r}: {rule}")
