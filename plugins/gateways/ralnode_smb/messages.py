"""The parameters and the answers of the control commands in node/."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class ReportedShare:
    name: str
    first_folder: str
    """The folder with which the share was added, before any rename."""
    folder: str


@dataclass(frozen=True, slots=True)
class SharesParams:
    shares: tuple[ReportedShare, ...]


@dataclass(frozen=True, slots=True)
class SharedFolders:
    """The answer of `smb_shares`. Each mapping is keyed by the share's name."""

    folders: Mapping[str, str]
    other_machines: Mapping[str, tuple[str, ...]]
    """The names of the other machines that share some of the same files."""


@dataclass(frozen=True, slots=True)
class RegisterParams:
    public_key: str


@dataclass(frozen=True, slots=True)
class SmbAccount:
    """One user. Any member of the pool can write these values, so root must check them. "" is the whole pool."""

    id: str
    name: str
    is_admin: bool
    read: tuple[str, ...]
    write: tuple[str, ...]
    password_digest: str
    """A value that changes whenever the password is set."""
    sealed_hash: str = field(repr=False)
    """The input of `nt_hashes.unseal`. It is empty until the user signs in or gets a new password."""


@dataclass(frozen=True, slots=True)
class Server:
    """Another machine that serves SMB. Any member of the pool can write these values too."""

    name: str
    public_key: str


@dataclass(frozen=True, slots=True)
class Servers:
    servers: tuple[Server, ...]


@dataclass(frozen=True, slots=True)
class SendParams:
    public_key: str
    accounts: tuple[SmbAccount, ...]
    """The users, each with a hash that is sealed to `public_key`."""


@dataclass(frozen=True, slots=True)
class Sent:
    machine: str
    users: tuple[str, ...]
    missing: tuple[str, ...]
    """The users whose password that machine still lacks."""


@dataclass(frozen=True, slots=True)
class PoolNames:
    """What the pool knows of the shares' names. Any member of the pool can write these values too."""

    by_folder: Mapping[str, str] = field(default_factory=dict)
    """The recorded name of each folder that is or was shared."""
    granted_ms: Mapping[str, int] = field(default_factory=dict)
    """The time of the oldest right to each granted folder."""
    reserved: tuple[str, ...] = ()
    """The names of the shares of `ralnode smb add` on the machines that serve the users."""


@dataclass(frozen=True, slots=True)
class NamedShare:
    folder: str
    name: str


@dataclass(frozen=True, slots=True)
class ServingParams:
    """The state of the users' shares, which the root helper sends every second. `Drive` explains most fields."""

    closed_because: str = ""
    users: tuple[str, ...] = ()
    conflict: str = ""
    refused_ip: str = ""
    requires_encryption: bool | None = None
    """None if the helper has not read its setup."""
    unrecorded: tuple[NamedShare, ...] = ()
    """The names that the pool should record."""


@dataclass(frozen=True, slots=True)
class NoAnswer:
    """The answer of `smb_serving`."""


@dataclass(frozen=True, slots=True)
class SmbAccounts:
    public_key: str
    """This machine's registered key, or "" if it has none."""
    accounts: tuple[SmbAccount, ...]
    other_machines: tuple[str, ...] = ()
    """The names of the other machines that serve SMB to the pool's users."""
    names: PoolNames = field(default_factory=PoolNames)
