"""The parameters and answers of the plugin's control commands, which the command line and the nodes share."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from ralnode.internal.pool_drive import Drive

PAGE: Final = "the page"
SMB: Final = "SMB"
"""The names of two services. A gateway has its own name."""


@dataclass(frozen=True, slots=True)
class ChangeParams:
    """A change that the owner of this machine asks for."""

    action: str
    """One of `set`, `off`, `enable_https` and `disable_https`."""
    name: str = ""
    """The new name, for `set`."""
    node_ids: tuple[str, ...] = ()
    """The confirmed machines that get the authority's key, for `enable_https`."""
    ip: str = ""
    """The new IP address, for `set`. Without it, the pool keeps the one that it has."""
    removes_ip: bool = False


@dataclass(frozen=True, slots=True)
class LeaseReport:
    """The state of the root unit that leases the pool's IP address. The unit sends it every second."""

    ip: str = ""
    """The address that root has accepted on this machine."""
    is_leased: bool = False
    device: str = ""
    hardware_address: str = ""
    """The MAC address of `device`."""
    fault: str = ""
    """The reason why this machine cannot take the address."""
    occupant: str = ""
    """The MAC address of another device that had the address within the last minute."""
    is_cut_off: bool = False
    """Whether the router has lately left this holder's ARP requests unanswered."""


@dataclass(frozen=True, slots=True)
class LeaseAnswer:
    """All that the node tells the root unit."""

    is_holder: bool


@dataclass(frozen=True, slots=True)
class KeyParams:
    """The authority's key on its way to another machine."""

    pem: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class Candidacy:
    """A node's own account of its part in serving the name."""

    held_url: str = ""
    """The address that the node serves as the holder; empty if it is not the holder."""
    has_key: bool = False
    obstacle: str = ""
    drive: Drive | None = None
    """The state of its SMB shares; None if the node did not answer."""
    heard_holders: tuple[str, ...] = ()
    """The ids, in hexadecimal, of the other holders that it hears, or has otherwise found, on the family's network."""
    lease_obstacle: str = ""
    """The reason why it cannot lease the pool's IP address, with the remedy; empty if it can, or if the pool has none."""
    lease: LeaseReport = LeaseReport()
    ports: Mapping[str, int] = field(default_factory=dict)
    """The ports of its gateways for S3 and WebDAV, by the gateway's name."""
    closed_ports: Mapping[str, int] = field(default_factory=dict)
    """The ports at which its neighbours get no answer, by the service's name."""
    unfitness: str = ""
    """The reason why it cannot take in changes, with the remedy. It may hold the name while no better machine can."""
    has_failed_disk: bool = False
    """Whether it cannot even read its files."""
    seniority: tuple[int, ...] = ()
    """The values of its `Seniority`, for a holder that it cannot reach by multicast."""


@dataclass(frozen=True, slots=True)
class TrialParams:
    """The services that a neighbour should try: the asker's address on the family's network, and their ports."""

    host: str
    ports: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class TrialAnswer:
    closed: tuple[int, ...]
    """The ports that gave no answer."""


@dataclass(frozen=True, slots=True)
class MachineLine:
    """A storing node in the answer of `ralnode address`."""

    id: str
    name: str
    address: str
    is_holder: bool
    """Whether the name leads to it now."""
    has_key: bool
    obstacle: str
    """The reason why it cannot hold the name; empty if it can."""
    is_standby: bool = False
    """Whether it would serve all that the holder serves."""
    shortcomings: tuple[str, ...] = ()
    """What it cannot serve although it can hold the name, each with its remedy."""
    has_lease: bool = False
    """Whether the pool's IP address leads to it now."""


@dataclass(frozen=True, slots=True)
class AddressAnswer:
    """The pool's address and the machines that serve it. All fields are empty while the pool has no name."""

    url: str = ""
    machines: tuple[MachineLine, ...] = ()
    root_pem: str = ""
    """The root certificate; empty while HTTPS is off."""
    fingerprint: str = ""
    """The SHA-256 of the root certificate."""
    key_recipients: tuple[str, ...] = ()
    """The names of all machines to which the authority's key was ever sent, including those that have left."""
    me: str = ""
    """The id of the node that answered."""
    alarm: str = ""
    """The fault of the address that this node reports, if any."""
    ip: str = ""
    """The IP address that moves with the name, or "" if the pool has none."""
    lease: LeaseReport = LeaseReport()
    """The latest report of the root unit on the machine that answered."""


NO_KEY = "it lacks the key for HTTPS"
"""The obstacle of a machine that needs nothing but the key."""
