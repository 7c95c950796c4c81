"""The parameters and answers of the plugin's control commands, which the command line and the nodes share."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class ChangeParams:
    """A change that the owner of this machine asks for."""

    action: str
    """One of `set`, `off`, `enable_https` and `disable_https`."""
    name: str = ""
    """The new name, for `set`."""
    node_ids: tuple[str, ...] = ()
    """The confirmed machines that get the authority's key, for `enable_https`."""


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
    version_vector: Mapping[str, int] = field(default_factory=dict)
    """The changes that the node has, by their writer in hexadecimal. Only release 0.4.0 reads them."""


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


NO_KEY = "it lacks the key for HTTPS"
"""The obstacle of a machine that needs nothing but the key."""
