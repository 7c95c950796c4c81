"""The routes and values with which `ralnode offsite restore` talks to the node on its machine."""

from __future__ import annotations

import shlex
from dataclasses import dataclass
from typing import Final

from ralnode.internal.posix_attributes import Attributes

COMMAND: Final = "offsite.restore"
"""The control command that takes `RestoreParams`, and answers with `RestoreState`."""
ROUTE: Final = "/v1/offsite/restore"
"""The route whose body is an `Offer` as one line of JSON, and then any content. It answers with an `Outcome` a line."""

RESTORED: Final = "restored"
PRESENT: Final = "present"
"""The pool has this item already."""
KEPT: Final = "kept"
"""The pool has another version of this item, which stays."""
NEEDED: Final = "needed"
"""The item must be offered again, with its content."""
FAILED: Final = "failed"
DECLINED: Final = "declined"
"""The owner wants no users, keys or notifications from this restore."""


@dataclass(frozen=True, slots=True)
class Restore:
    """The choices of a restore, of which a later command must repeat the first three in order to resume it."""

    snapshot: str = ""
    """The snapshot's short id."""
    folder: str = ""
    """The path to restore, or "" for the whole pool."""
    overwrites: bool = False
    began_unix_ms: int = 0
    """The start by the node's clock, which the node fills in."""
    merges: bool = False
    """Whether it began with --merge, so that the pool may have files of its own there."""
    access: str = ""
    """`RESTORED` or `DECLINED` once the users, keys and notifications are dealt with. Resuming then adds none."""
    untagged: bool = False
    """Whether an attempt had --untagged. Later ones then take the users from the same pool without it."""

    @property
    def command_line(self) -> str:
        """Return the command that resumes this restore. The pool is not told the repository, which may hold a secret."""
        words = ["ralnode", "offsite", "restore", "REPOSITORY", "--snapshot", self.snapshot]
        words += ["--folder", self.folder] if self.folder else []
        return shlex.join([*words, "--overwrite"] if self.overwrites else words)


@dataclass(frozen=True, slots=True)
class RestoreParams:
    """The parameters of `COMMAND`."""

    action: str = "show"
    """`show`, `begin`, `note` or `end`; or `check`, which refuses like `begin` but changes nothing."""
    snapshot: str = ""
    folder: str = ""
    overwrites: bool = False
    merges: bool = False
    """Whether the restore may begin although the pool has files there."""
    began_unix_ms: int = 0
    """The start of the restore that `note` and `end` refer to."""
    access: str = ""
    """The value that `note` records as `Restore.access`."""
    untagged: bool = False


@dataclass(frozen=True, slots=True)
class RestoreState:
    """The answer of `COMMAND`."""

    unfinished: Restore | None


@dataclass(frozen=True, slots=True)
class SavedItem:
    """A file, folder, link or special file of a snapshot, under its path in the pool."""

    path: str
    attributes: Attributes
    size_bytes: int = 0


@dataclass(frozen=True, slots=True)
class Offer:
    """Items for the node to restore. Folders and links need no content, so they are stored at the first offer."""

    began_unix_ms: int
    items: tuple[SavedItem, ...]
    has_content: bool = False
    """Whether the content of the only item follows."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result for one item."""

    state: str
    reason: str = ""
    """The reason for `FAILED`."""
