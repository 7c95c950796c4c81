"""The parameters and the answer of the control commands `smb_register`, `smb_withdraw` and `smb_accounts`."""

from __future__ import annotations

from dataclasses import dataclass, field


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
class SmbAccounts:
    public_key: str
    """This machine's registered key, or "" if it has none."""
    accounts: tuple[SmbAccount, ...]
    other_machines: tuple[str, ...] = ()
    """The names of the other machines that serve SMB to the pool's users."""
