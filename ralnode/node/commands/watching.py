"""The requests and answers of `ralnode watch`, shared by the command line and the node."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class WatchParams:
    """Adds a folder, or changes one that is watched. None keeps a setting, or takes its default."""

    path: str
    to: str | None = None
    excludes: tuple[str, ...] = ()
    clear_excludes: bool = False
    hidden: bool | None = None
    moved_from: str | None = None
    dry_run: bool = False


@dataclass(frozen=True, slots=True)
class UnwatchParams:
    path: str
    force: bool = False


@dataclass(frozen=True, slots=True)
class FolderLine:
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
    """Left out on purpose: excludes, litter and hidden files."""


@dataclass(frozen=True, slots=True)
class FoldersAnswer:
    folders: tuple[FolderLine, ...]
    may_change: bool
    """Whether the user who asks may change the list."""
    pid: int
    """Of the node, by which its systemd unit is found."""
