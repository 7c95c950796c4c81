"""This module defines the JSON requests and answers of the `/v1/folders` routes, which `ralnode watch` (command.py)
sends to the node (routes.py).
"""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class WatchParams:
    """A request to watch a folder, or to change or move a watched one. None keeps a setting, or takes its default."""

    path: str
    to: str | None = None
    excludes: tuple[str, ...] = ()
    clear_excludes: bool = False
    hidden: bool | None = None
    moved_from: str | None = None
    dry_run: bool = False
    private_keys: bool | None = None
    other_users: bool | None = None
    keeps_removed: bool | None = None
    """Whether the flags of a grant change, so that removed files must not be stored again. The node cannot see this
    itself, since root writes the grant first.
    """


@dataclass(frozen=True, slots=True)
class UnwatchParams:
    """A request to stop watching a folder. With `force`, files that are not copied yet do not prevent that."""

    path: str
    force: bool = False


@dataclass(frozen=True, slots=True)
class UnlinkParams:
    """A request to drop the store's links into a folder that the node is about to lose access to."""

    path: str


@dataclass(frozen=True, slots=True)
class FolderLine:
    """The settings and the state of one watched folder, as `ralnode watch list` shows them."""

    id: str
    path: str
    to: str
    excludes: tuple[str, ...]
    includes_hidden: bool
    state: str
    """`missing`, `failed`, `scanning`, `storing`, `incomplete` or `up to date`."""
    problem: str
    waiting_count: int
    left_out_count: int
    excluded_count: int
    """The number of entries that are left out on purpose: excluded files, litter, hidden files, and those of
    `withheld_count`.
    """
    withheld_count: int = 0
    """The number of private keys and other users' files that are left out because the user has not asked for them."""
    includes_private_keys: bool = True
    includes_other_users: bool = True
    read_as: str = ""
    """The user as whom the reader opens its files; empty if the node reads them itself."""
    follows_top_links: bool = False
    removed_count: int | None = 0
    """The files of `left_out_count` that were removed from the pool. None until the first scan has ended."""
    restored_count: int | None = 0
    """The number of removed files that the last `watch add` stores again, or None until they are found."""


@dataclass(frozen=True, slots=True)
class FoldersAnswer:
    """The answer of `/v1/folders/list`."""

    folders: tuple[FolderLine, ...]
    may_change: bool
    """Whether the user who asks may change the list."""
    pid: int
    """The node's process ID, by which the command finds its systemd unit."""
    has_reader: bool = False
    """Whether the node's unit gives it a reader."""
    is_pool_of_one: bool = False
    """Whether the pool can keep only one copy of a file."""


@dataclass(frozen=True, slots=True)
class LinkedAnswer:
    """The answer of `/v1/folders/unlink`. The links were dropped only if its count is 0."""

    uncopied_count: int | None
    """The number of contents that would be incomplete without this node's linked blocks, or None while that is
    unknown.
    """
