"""The answer of the command `left_out`: one machine's watched folders, and a page of what they leave out."""

from __future__ import annotations

from dataclasses import dataclass

from ralnode.api.errors import NotFoundError, RalnodeError


@dataclass(frozen=True, slots=True)
class FolderSummary:
    path: str
    to: str
    """Its folder in the pool; empty is the top."""
    state: str
    """In words."""
    is_up_to_date: bool
    skipped_count: int
    """Excluded and hidden entries. A directory counts once."""


@dataclass(frozen=True, slots=True)
class LeftOutFile:
    """A file, or a directory with all that is in it."""

    path: str
    """Absolute, on its machine."""
    reason: str
    detail: str
    is_problem: bool


@dataclass(frozen=True, slots=True)
class LeftOutPage:
    folders: tuple[FolderSummary, ...]
    files: tuple[LeftOutFile, ...]
    next: str = ""
    """The `start` of the following page, which sorts after this one's; empty on the last."""


def explain_failure(error: RalnodeError) -> str:
    """Say why a machine gave no list."""
    if isinstance(error, NotFoundError) and "no command" in str(error):
        return "it runs an older ralnode, which cannot list what it leaves out. Upgrade it"
    return str(error)
