"""Defines what the node answers during and after an add: progress, the result, and the count of copies."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class AddProgress:
    """The progress of an add. `bytes_done` counts durable content, including an earlier attempt's; `bytes_total` is 0
    while unknown.
    """

    bytes_done: int
    bytes_total: int = 0
    files_done: int = 0


@dataclass(frozen=True, slots=True)
class SkippedFile:
    """An entry that an add has not stored, or has not removed."""

    path: str
    """Relative to what was added."""
    kind: str
    """failed, hidden, excluded, data folder, mount, or link: a link is stored, but not what it points to."""
    reason: str


@dataclass(frozen=True, slots=True)
class RenamedFile:
    path: str
    new_path: str


@dataclass(frozen=True, slots=True)
class AddedAnswer:
    """The result of adding one file or folder, which is now published in the namespace."""

    path: str
    size_bytes: int
    file_count: int
    leaf_count: int
    copies: int
    is_folder: bool
    is_linked: bool
    root: str = ""
    """CID of a single file, or of a folder that came by its CID."""
    new_count: int = 0
    changed_count: int = 0
    same_count: int = 0
    missing_count: int = 0
    """The files that are at the destination but not in the added folder."""
    removed_count: int = 0
    reused_bytes: int = 0
    machine_count: int = 0
    """The machines that are online and not draining, which limits the number of copies."""
    lacking_bytes: int = 0
    """The size of the files that would have to go, so that the machines have room for all copies."""
    left_out: tuple[SkippedFile, ...] = ()
    moved_aside: tuple[RenamedFile, ...] = ()
    """Older files that gave up their names."""
    stored_as: tuple[RenamedFile, ...] = ()
    """Added files whose names were taken."""
    originals_removed_count: int = 0
    originals_kept: tuple[SkippedFile, ...] = ()
    """The files that were stored, but that `--move` did not remove."""
    is_away: bool = False
    """Whether the node is a laptop that reaches no storing machine."""
    moved_folders: tuple[RenamedFile, ...] = ()
    """The inner folders that were moved during the add, and took their files along. `path` is relative to what was added."""


@dataclass(frozen=True, slots=True)
class CopiesAnswer:
    """The smallest number of machines that keep any block of a file or folder."""

    path: str
    copies: int
    wanted_copies: int = 0
    """The highest number of copies that the policy of any of its files asks for."""
    is_complete: bool = False
    """Whether each file has all the copies that it should."""
    has_only_copy: bool = False
    """Whether the pool has one storing member, online or not, and that member has every file."""
