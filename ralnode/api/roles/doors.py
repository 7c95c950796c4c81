"""How programs sign in to gateways such as S3 and WebDAV: with a key that `ralnode key add` has made."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal, NamedTuple, Protocol, TypeAlias, runtime_checkable

KeyScope: TypeAlias = Literal["read", "write"]


@dataclass(frozen=True, slots=True)
class ProgramKey:
    """Valid on every machine until a user removes it."""

    name: str
    """Letters, digits, `.`, `-` and `_`: S3's access key, and the user name elsewhere."""
    secret: str = field(repr=False)
    """Letters and digits."""
    scope: KeyScope
    """`write` may read, too."""
    folder: str = ""
    """Only this folder and what is in it; empty: everything."""

    def allows(self, path: str, *, writes: bool = False) -> bool:
        """Whether it may read this, or change it. The folder itself cannot be changed, only what is in it."""
        if writes and self.scope != "write":
            return False
        is_folder = path == self.folder and not writes
        return not self.folder or is_folder or path.startswith(self.folder + "/")

    def sees(self, path: str) -> bool:
        """Whether this is shown: what it may read, and the folders on the way there."""
        return self.allows(path) or not path or self.folder.startswith(path + "/")


class SignIn(NamedTuple):
    """What a person types into a program to use a gateway."""

    programs: str
    """Which ones, in a few words."""
    fields: Mapping[str, str]
    """By the names that these programs have for them, such as `Endpoint` or `Secret key`."""


@runtime_checkable
class Door(Protocol):
    """A gateway that programs sign in to with a key. It listens while there is one."""

    def sign_in(self, host: str, key: ProgramKey) -> SignIn:
        """`host`: this machine on the LAN. The first key is shown before the gateway listens."""
        ...
