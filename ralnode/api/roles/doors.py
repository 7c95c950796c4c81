"""The access keys with which programs sign in to gateways such as S3 and WebDAV. `ralnode key add` creates them.

A gateway that accepts these keys implements `Door`.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Literal, NamedTuple, Protocol, TypeAlias, runtime_checkable

from ralnode.api.access import Grant, Right

KeyScope: TypeAlias = Literal["read", "write"]


@dataclass(frozen=True, slots=True)
class ProgramKey:
    """An access key for a program. It is valid on every machine until a user removes it."""

    name: str
    """The access key id in S3, and the user name elsewhere. It has letters, digits, `.`, `-` and `_`."""
    secret: str = field(repr=False)
    """The secret key or password, of letters and digits."""
    scope: KeyScope
    """The key's rights. `write` includes reading."""
    folder: str = ""
    """The folder to which the key is confined; empty for the whole pool."""
    user: str = ""
    """The name of the user who made the key, if any. The key cannot exceed that user's rights."""

    @property
    def grant(self) -> Grant:
        """The key's folder and rights."""
        return _grant_of(self.folder, self.scope, self.user)

    def allows(self, path: str, *, writes: bool = False) -> bool:
        """Tell whether the key may read a path, or with `writes` change it. It cannot change its own folder itself."""
        return self.grant.may_write(path) if writes else self.grant.may_read(path)

    def sees(self, path: str) -> bool:
        """Tell whether listings show a path: the key may read it, or it is a folder above the key's folder."""
        return self.grant.sees(path)


@lru_cache(maxsize=256)
def _grant_of(folder: str, scope: str, user: str) -> Grant:
    """Return a key's grant. It is cached, because each request asks for it, often several times."""
    folders = (folder,)
    rights = frozenset(() if user else (Right.DIAGNOSTICS,))
    return Grant(folders, folders if scope == "write" else (), rights)


class SignIn(NamedTuple):
    """The values that a person types into a program to use a gateway."""

    programs: str
    """The programs that these values are for, in a few words."""
    fields: Mapping[str, str]
    """The values, keyed by the labels that these programs use, such as `Endpoint` or `Secret key`."""


@runtime_checkable
class Door(Protocol):
    """A gateway that programs sign in to with a key. It listens while at least one key exists."""

    def sign_in(self, host: str, key: ProgramKey) -> SignIn:
        """Return the sign-in values for a key. `host` is this machine's address or name on the LAN.

        The first key is shown before the gateway listens, so this must also work then.
        """
        ...
