"""What `PoolTree` is asked and answers about names at any depth: searches, and the sizes of folders."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from ralnode.api.tree_answers import ListingLine

PATTERN_CHARS_MAX: Final = 1024
"""Four times the longest name."""


@dataclass(frozen=True, slots=True)
class Search:
    """Which names are wanted. Each must meet all conditions."""

    pattern: str = ""
    """Words that the name contains, or a shell pattern for all of it."""
    kind: str = ""
    """file, directory or symlink."""
    larger_bytes: int | None = None
    smaller_bytes: int | None = None
    newer_unix_ms: int | None = None
    older_unix_ms: int | None = None
    """Sizes and times leave out folders."""
    depth: int | None = None
    """1: only what is in the folder itself."""

    def __post_init__(self) -> None:
        if len(self.pattern) > PATTERN_CHARS_MAX:
            raise ValueError(f"the pattern is longer than {PATTERN_CHARS_MAX:,} characters")
        if self.kind not in ("", "file", "directory", "symlink"):
            raise ValueError(f"kind = {self.kind[:40]!r}: must be file, directory or symlink")
        if self.depth is not None and self.depth < 1:
            raise ValueError(f"depth = {self.depth}: must be at least 1")
        if self.kind == "directory" and self.has_bounds:
            raise ValueError("sizes and times select files, so they would find no folder")

    @property
    def has_bounds(self) -> bool:
        return {self.larger_bytes, self.smaller_bytes, self.newer_unix_ms, self.older_unix_ms} != {None}


@dataclass(frozen=True, slots=True)
class FoundPage:
    """What one step of a search found. It may be empty although more follows."""

    path: str
    time_unix_ms: int | None = None
    """The time after `@`."""
    entries: tuple[ListingLine, ...] = ()
    """With whole paths."""
    unopened: tuple[str, ...] = ()
    """Folders that came by their CID. The pool does not list the names in them, so these were not searched."""
    next: str = ""
    """Where the next step starts; empty after the last."""


@dataclass(frozen=True, slots=True)
class FolderSize:
    """The files in a folder at any depth, each at its full size and without its copies."""

    path: str
    file_count: int = 0
    size_bytes: int = 0


@dataclass(frozen=True, slots=True)
class UnfinishedUpload:
    """Content that takes room and has no name yet: the parts of an upload, or what an interrupted add has stored."""

    path: str
    size_bytes: int
    idle_seconds: int
    machine: str


@dataclass(frozen=True, slots=True)
class UsagePage:
    """What one step of counting found. A folder's size is the sum over all steps."""

    path: str
    time_unix_ms: int | None = None
    folders: tuple[FolderSize, ...] = ()
    trash_bytes: int = 0
    """What is kept there for old versions and deleted files alone."""
    next: str = ""
    uploads: tuple[UnfinishedUpload, ...] = ()
    """The unfinished uploads there. The command `usage` gives them with its first step."""
