"""The parameters and answers of the commands for links. The command line imports this, so it imports nothing."""

from __future__ import annotations

from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class AddLinkParams:
    path: str
    expires_seconds: float = 7 * 86_400
    password: str | None = field(default=None, repr=False)
    user: str = ""
    """The user who makes the link, if any. The link ends when this user loses the right to read its path."""


@dataclass(frozen=True, slots=True)
class ListLinksParams:
    user: str = ""
    """The user who asks, if any. Only an admin sees the links of others."""


@dataclass(frozen=True, slots=True)
class RemoveLinkParams:
    link: str
    """The link's id or URL."""
    user: str = ""
    """The user who asks, if any. Only an admin may revoke the links of others."""


@dataclass(frozen=True, slots=True)
class LinkLine:
    id: str
    path: str
    created_unix_ms: int
    expires_unix_ms: int
    is_there: bool = True
    """Whether the link still opens something. It stops once its file has changed, or its file or folder was deleted
    or moved to where it does not follow.
    """
    user: str = ""
    """The user who made the link, if any."""
    has_password: bool = False


@dataclass(frozen=True, slots=True)
class NewLinkAnswer:
    id: str
    path: str
    expires_unix_ms: int
    url: str
    warning: str = ""
    """An explanation and a remedy if other devices cannot open the URL."""
    notes: tuple[str, ...] = ()
    """Further sentences for the link's maker, such as that its password will travel unencrypted."""


@dataclass(frozen=True, slots=True)
class LinksAnswer:
    links: tuple[LinkLine, ...]


@dataclass(frozen=True, slots=True)
class RemovedLinkAnswer:
    id: str
    path: str
    notes: tuple[str, ...] = ()
    """Sentences on the machines that may still accept the removed link. Only an admin gets their names."""
