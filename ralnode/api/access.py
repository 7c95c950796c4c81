"""The one access check. Every credential stands for a `Grant`, and only the grant decides what its holder may do.

Users, keys, shared links and the page's passwords differ only in how they are proven. A plugin that lets people in
finds the pool's users through `NodeApi.access`, and asks their grants.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import TYPE_CHECKING, Final, Protocol

from ralnode.api.errors import (
    LocalError,
    NotFoundError,
    PeerError,
    RalnodeError,
    StorageFullError,
    UnavailableError,
    for_people,
)
from ralnode.api.past import FilesInUseError
from ralnode.api.policy import QuotaError
from ralnode.util.filenames import is_equivalent
from ralnode.util.folders import is_within

if TYPE_CHECKING:
    from ralnode.api.roles.surface import Reading


class Right(StrEnum):
    """A permission that does not depend on a path."""

    ADMIN = "admin"
    """Manage machines, users and settings, and destroy history."""
    STATUS = "status"
    """See the pool's status, machines and events, and open content by its CID."""
    METRICS = "metrics"
    DIAGNOSTICS = "diagnostics"
    """See the pool's used and free space, and the full text of errors, which may name machines and other files."""
    UPLOAD = "upload"
    """Add new files anywhere, without reading any."""
    OVERWRITE = "overwrite"
    """Replace a file and choose its number of copies, as part of an upload."""
    SHARE = "share"
    """Create keys and shared links that allow no more than this grant."""


_REDACTED_MESSAGES: Final[tuple[tuple[type[RalnodeError], str], ...]] = (
    (NotFoundError, "there is no such file, folder or earlier version"),
    (FilesInUseError, "a file there is open for writing. Nothing was changed. Close it on every device, or ask an admin"),
    (QuotaError, "this does not fit the folder's quota. Nothing was stored. Deleted files count too; ask an admin for room"),
    (StorageFullError, "the pool has no room for this. Nothing was stored. Tell an admin"),
    (UnavailableError, "a machine that is needed does not answer. Try again later, and check whether a change was made"),
    (PeerError, "a machine that is needed has failed. Try again later"),
    (LocalError, "this machine has a fault. Try another machine, and tell an admin"),
)  # fmt: skip
"""The errors whose messages may describe the rest of the pool, each with a message that does not."""


@dataclass(frozen=True, slots=True)
class Grant:
    """The folders and rights of one credential. The default allows nothing.

    Each folder includes everything below it, and "" is the whole pool. Paths are compared byte by byte, so pass the
    result of `Tree.resolve`.
    """

    read: tuple[str, ...] = ()
    write: tuple[str, ...] = ()
    """The folders whose content may be changed. Writing includes reading."""
    rights: frozenset[Right] = frozenset()

    @property
    def folders(self) -> tuple[str, ...]:
        """The readable folders in order, without those that lie inside another."""
        granted = {*self.read, *self.write}
        return tuple(sorted(each for each in granted if not _is_in_any(each, tuple(granted - {each}))))

    def has(self, right: Right) -> bool:
        return right in self.rights

    def may_read(self, path: str) -> bool:
        """Tell whether the holder may read a path and everything below it."""
        return _is_in_any(path, self.read + self.write)

    def may_write_in(self, folder: str) -> bool:
        """Tell whether the holder may add, change and delete the entries of a folder."""
        return _is_in_any(folder, self.write)

    def may_write(self, path: str) -> bool:
        """Tell whether the holder may replace, move or delete a path. That excludes the granted folders themselves."""
        return self.may_write_in(path.rpartition("/")[0])

    def sees(self, path: str) -> bool:
        """Tell whether listings show a path: the holder may read it, or it is a folder above a granted one."""
        return self.may_read(path) or not path or bool(self.folders_below(path))

    def folders_below(self, folder: str) -> tuple[str, ...]:
        """Return those of `folders` that lie inside a folder, at any depth."""
        return tuple(each for each in self.folders if each != folder and _is_in_any(each, (folder,)))

    def visible_children(self, folder: str) -> tuple[str, ...]:
        """Return the paths to list in a folder that the holder sees but may not read: the subfolders that lead to
        granted folders, whether or not they exist.
        """
        depth = folder.count("/") + 2 if folder else 1
        return tuple(sorted({"/".join(each.split("/")[:depth]) for each in self.folders_below(folder)}))

    def respell(self, path: str) -> str:
        """Rewrite the granted folder in a path to the Unicode form that the grant uses, such as NFC or NFD.

        The holder can see the folder only in that form.
        """
        if path.isascii() or self.sees(path):
            return path
        names = path.split("/")
        for folder in self.folders:
            granted = folder.split("/")[: len(names)]
            if is_equivalent("/".join(granted), "/".join(names[: len(granted)])):
                return "/".join([*granted, *names[len(granted) :]])
        return path

    def covers(self, other: Grant) -> bool:
        """Tell whether this grant allows everything that another allows."""
        return (
            self.rights >= other.rights
            and all(map(self.may_read, other.read))
            and all(map(self.may_write_in, other.write))
        )

    def redact(self, error: RalnodeError) -> RalnodeError:
        """Return an error as the holder may see it. Without `Right.DIAGNOSTICS`, it names no other file or machine,
        and recommends no command.
        """
        if self.has(Right.DIAGNOSTICS):
            return error
        for kind, text in _REDACTED_MESSAGES:
            if isinstance(error, kind):
                discreet = kind(text)
                discreet.parameter = error.parameter
                return discreet
        return for_people(error)


FULL_CONTROL: Final = Grant(write=("",), rights=frozenset(Right))
"""The grant of an admin."""


def _is_in_any(path: str, folders: tuple[str, ...]) -> bool:
    return any(is_within(path, folder) for folder in folders)


@dataclass(frozen=True, slots=True)
class User:
    """A person who signs in with a name and a password, on any machine of the pool."""

    id: str
    """A random value that no later user of the same name has. Keys and links name their owner by it."""
    name: str
    grant: Grant
    password_hash: str = field(default="", repr=False)
    """The stored form of the password. It changes whenever the password is set."""
    kept: Grant = field(default_factory=Grant)
    """The folders that an admin had as a member, and has again afterwards. They allow nothing meanwhile."""

    def is_still_valid(self, users: Mapping[str, User]) -> bool:
        """Tell whether a sign-in as this user still holds: among the current `users`, the account has the same password
        and has lost no right.
        """
        now = users.get(self.name)
        return now is not None and now.password_hash == self.password_hash and now.grant.covers(self.grant)


class LockedLinkError(NotFoundError):
    """A shared link has a password, which the visitor has not given."""


class Access(Protocol):
    """The pool's users and password-protected links, as far as this node has heard of them."""

    def users(self) -> Mapping[str, User]:
        """Return the users by name. This is cheap, so call it on every request."""
        ...

    def requires_sign_in(self) -> bool:
        """Tell whether the pool has ever had a user. From then on, nothing may be shown without a credential."""
        ...

    async def authenticate(self, name: str, password: str) -> User | None:
        """Return the user with this name, in any case or spelling, and this password, or else None.

        This takes a third of a second, also for an unknown name. The caller must limit the attempts.
        """
        ...

    async def unlock_link(self, secret: str, password: str) -> str:
        """Return the ticket for a link's password. It is valid on every machine, for as long as the link is.

        Raises LockedLinkError for a wrong password, and NotFoundError if the link has ended. The caller must limit the
        attempts.
        """
        ...

    async def open_link(self, secret: str, path: str, /, ticket: str) -> Reading:
        """Open a link as `NodeApi.open_link` does. Raises LockedLinkError if the ticket is missing or wrong."""
        ...
