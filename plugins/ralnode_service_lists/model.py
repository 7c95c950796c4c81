"""What is said of a followed list, to the node and by it."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

SERVICE: Final = "lists"

RETRY_SECONDS: Final = 60.0
"""Until what could not be fetched is tried again."""


@dataclass(frozen=True, slots=True)
class Followed:
    """What the user has said of a list."""

    where: str
    """An absolute path, or a URL."""
    to: str = ""
    """The folder that its files go into; empty: the list's name."""
    gateway: str = ""
    """Asked last, over HTTP."""
    mirror: bool = False


@dataclass(frozen=True, slots=True)
class Missing:
    name: str
    reason: str


@dataclass(frozen=True, slots=True)
class ListStatus:
    where: str
    to: str
    mirror: bool
    total_count: int
    here_count: int
    """In the pool, as the list has them."""
    removed_count: int
    """Removed by a user: they are not fetched again until the list has another version of them."""
    missing: tuple[Missing, ...]
    """At most 20 of those that could not be fetched, and of lines that could not be read; these have no name."""
    missing_count: int
    unread_count: int
    """Lines."""
    looked_unix_ms: int
    """When the list was last read; 0 is never since the start."""
    trouble: str = ""
    """Why it could not be read last."""


@dataclass(frozen=True, slots=True)
class ListsAnswer:
    """The lists of files that a node follows."""

    node: str
    lists: tuple[ListStatus, ...]


@dataclass(frozen=True, slots=True)
class UnfollowParams:
    where: str
    """As it was followed."""
