"""This module defines the values that the stages of watching share: a folder's saved state, the entries
that a scan finds, and the reasons why an entry is not in the pool.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

from ralnode.internal.system.folder_list import WatchedFolder
from ralnode.localfs.model import Item

TOP: Final = b""
"""The relative path of the watched folder itself."""
DISPLACED: Final = b"\0"
"""A separator that no real name contains. When a file's name is reused before its replicas are confirmed, its index
entry moves to its path plus this separator and its digest.
"""


@dataclass(slots=True)
class SavedState:
    """The state of a watched folder as a whole, which is saved in the file index."""

    is_adopting: bool = True
    """Whether the folder's files may have been published before this index existed. If so, any kept version of a file
    counts as published.
    """
    identity: list[int] = field(default_factory=list)
    """The inode and birth time of the folder when it last had something in it."""
    mounts: list[str] = field(default_factory=list)
    """The directories in the folder where a disk was mounted."""
    top_names: dict[str, str] = field(default_factory=dict)
    """The pool path of each top-level directory. It is used only if the folder's target is the top of the pool.
    pruning.py drops a directory once neither the index nor the pool has it, unless a clash gave it another name.
    """

    def is_kept_apart(self, top: str) -> bool:
        """Tell whether a clash gave a top-level directory its name. The machine may have had another name then."""
        name = self.top_names[top]
        return name != top and " (from " in name


@dataclass(frozen=True, slots=True)
class Candidate:
    """An entry on disk that differs from the index, and so has to be read."""

    path: bytes
    item: Item
    birth_ns: int


class Reason(StrEnum):
    """The reason why an entry of a watched folder is not in the pool."""

    BUSY = "busy"
    UNREADABLE = "unreadable"
    SPECIAL = "special"
    BAD_NAME = "bad name"
    REFUSED = "refused"
    DISK_MISSING = "disk missing"
    NEVER_COPIED = "never copied"
    REMOVED = "removed"
    DELETED = "deleted"
    NEW_MOUNT = "new mount"
    PRIVATE_KEY = "private key"
    OTHER_USER = "other user"
    HIDDEN = "hidden"
    EXCLUDED = "excluded"

    @property
    def is_problem(self) -> bool:
        """Tell whether the owner expects such a file to be stored."""
        return self not in (Reason.HIDDEN, Reason.EXCLUDED, Reason.DELETED) and not self.is_withheld

    @property
    def is_withheld(self) -> bool:
        """Tell whether the file is left out for privacy. That is no problem, but the owner may not know of it."""
        return self in (Reason.PRIVATE_KEY, Reason.OTHER_USER)


@dataclass(frozen=True, slots=True)
class LeftOut:
    """A file that is not in the pool, or a directory with all that is in it, and the reason. `path` is relative to the
    watched folder.
    """

    path: bytes
    reason: Reason
    detail: str


class Verdict(StrEnum):
    """The state of a watched folder in the words of `ralnode watch list`."""

    MISSING = "missing"
    FAILED = "failed"
    SCANNING = "scanning"
    STORING = "storing"
    INCOMPLETE = "incomplete"
    UP_TO_DATE = "up to date"


@dataclass(frozen=True, slots=True)
class FolderState:
    """A summary of how far the pool is behind a watched folder."""

    is_scanning: bool = True
    """Whether there may be changes that `waiting_count` lacks. The periodic rescan does not count."""
    waiting_count: int = 0
    """The number of files that will be stored without the user's help."""
    left_out: Mapping[Reason, int] = field(default_factory=dict)
    problem: str = ""
    """The reason why nothing is stored from the folder now, as a sentence without its full stop."""
    is_missing: bool = False
    """Whether the problem is that the folder, or its disk, is not there."""
    polling_reason: str = ""
    """The reason why inotify fails, so that changes are found only by scanning."""
    is_first_scan: bool = False
    """Whether the first scan since the start or a mount is still running, so that `left_out` may lack entries."""
    uncopied_count: int | None = None
    """The number of stored files that lack copies, or None if they were not counted (copies.py)."""

    @property
    def has_work(self) -> bool:
        return self.is_scanning or self.waiting_count > 0

    @property
    def left_out_count(self) -> int:
        """Count the left-out entries that the owner expects to be stored."""
        return sum(count for reason, count in self.left_out.items() if reason.is_problem)

    def verdict(self) -> Verdict:
        """Say whether the folder is up to date, or else why not. People delete their originals on this answer."""
        if self.problem:
            return Verdict.MISSING if self.is_missing else Verdict.FAILED
        if self.is_scanning:
            return Verdict.SCANNING
        if self.waiting_count or self.uncopied_count:
            return Verdict.STORING
        if self.left_out_count:
            return Verdict.INCOMPLETE
        return Verdict.STORING if self.uncopied_count is None else Verdict.UP_TO_DATE


def accepted_key(folder: WatchedFolder) -> str:
    """Return the key under which the file index keeps a copy of each entry whose removal was accepted."""
    return f"accepted removals {folder.id}"
