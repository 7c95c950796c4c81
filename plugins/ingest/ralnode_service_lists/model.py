"""The parameters and results of the control commands for followed lists, which the service and the command share."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

SERVICE: Final = "lists"

RETRY_SECONDS: Final = 60.0
"""The pause before files that could not be fetched are tried again."""


@dataclass(frozen=True, slots=True)
class Followed:
    """A list to follow, with the user's options. With `mirror`, files that leave the list go to the trash."""

    where: str
    """An absolute path, or a URL."""
    to: str = ""
    """The folder that its files go into; empty: the list's name."""
    gateway: str = ""
    """The URL of an IPFS gateway for the files that no IPFS node in reach has."""
    mirror: bool = False


@dataclass(frozen=True, slots=True)
class Missing:
    """A file that could not be fetched, or with an empty name a line that could not be parsed."""

    name: str
    reason: str


@dataclass(frozen=True, slots=True)
class ListStatus:
    """The progress of one followed list."""

    where: str
    to: str
    mirror: bool
    total_count: int
    here_count: int
    """The number of files that are in the pool with the listed content."""
    removed_count: int
    """The number of files that a user removed. They are not fetched again until the list has another version."""
    missing: tuple[Missing, ...]
    """The files that could not be fetched and the lines that could not be parsed, at most 20 in all."""
    missing_count: int
    unread_count: int
    """The number of lines that could not be parsed."""
    looked_unix_ms: int
    """The time when the list was last read; 0 if it has not been read since the node started."""
    trouble: str = ""
    """The reason why the last read of the list failed, or empty."""


@dataclass(frozen=True, slots=True)
class ListsAnswer:
    """The lists of files that a node follows."""

    node: str
    lists: tuple[ListStatus, ...]


@dataclass(frozen=True, slots=True)
class UnfollowParams:
    where: str
    """The list's path or URL, exactly as it was followed."""
