"""`PoolTree` is the full interface to the pool's files, with search, history, trash and settings.

Plugins get it as `NodeApi.tree`. Its result types are in `tree_answers.py`, `finding.py`, `past.py` and `damaged.py`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Protocol

from ralnode.api.damaged import PAGE_FILES_MAX, DamagedPage
from ralnode.api.finding import FolderSize, FoundPage, Search, UsagePage
from ralnode.api.ordering import SortedListing
from ralnode.api.past import Moment, PastState
from ralnode.api.policy import PolicyChange
from ralnode.api.roles.versioned_tree import VersionedTree
from ralnode.api.tree_answers import (
    BroughtBackAnswer,
    FileAnswer,
    FolderAnswer,
    LogAnswer,
    MovedAnswer,
    PolicyAnswer,
    PolicyPreview,
    RemovedAnswer,
    TrashAnswer,
)


class PoolTree(VersionedTree, Protocol):
    """Extends `VersionedTree` with what commands and the page need. These methods also see symbolic links.

    `set_policy`, `empty_trash` and removing for good destroy history: offer them to admins, never to a `ProgramKey`.
    """

    async def browse(self, path: str, start: str = "", limit: int = 1000) -> FolderAnswer:
        """List one page of a folder, which may be given by its CID. `start` is the `next` of the page before."""
        ...

    async def search(self, folder: str, words: str, limit: int = 1000, start: str = "") -> FolderAnswer:
        """Find names at any depth that contain all the words or match them as a shell pattern, ignoring case and accents.

        Paths are relative to the folder. Unless `next` is empty there may be more: give it as `start`.
        """
        ...

    async def sorted_listing(
        self, folder: str, order: str = "name", words: str = "", time_ms: int | None = None
    ) -> SortedListing:
        """Sort all entries of a folder, or with `words` the matches of `search`, as they are now or were at a time.

        `folder` is a path as it is stored, and `order` is one of `ordering.ORDERS`. The metadata files of macOS are left
        out. The cost grows with the folder, but a repeated call is cheap until the pool changes.
        """
        ...

    async def find(self, reference: str, search: Search, start: str = "", limit: int = 1000) -> FoundPage:
        """Take one short step of a search below `PATH` or `PATH@TIME`. `start` is the `next` of the step before."""
        ...

    async def usage(self, reference: str, depth: int = 1, start: str = "") -> UsagePage:
        """Take one short step of counting the files below `PATH` or `PATH@TIME`, by folders down to `depth`."""
        ...

    async def folder_sizes(self, paths: Sequence[str], time_ms: int | None = None) -> Mapping[str, FolderSize]:
        """Count the files in each of these folders, now or at a time. The cost grows with the number of files."""
        ...

    async def count_later(self, path: str, time_ms: int) -> int:
        """Count the files below a folder whose paths had no file at a time."""
        ...

    async def past_state(self, path: str, time_ms: int) -> PastState:
        """Say which files at and below a stored path are missing at a time, and which whole moments are nearest."""
        ...

    async def moments(self, path: str) -> Sequence[Moment]:
        """List the earlier states of a stored path that are worth offering, oldest first.

        They are the full hours of the last day and the midnights (UTC) that follow a change, and the latest state.
        """
        ...

    async def describe(self, path: str) -> FileAnswer:
        """Describe a file or folder in full. Asks the other machines which parts they have."""
        ...

    async def damaged(self, path: str = "", start: str = "", limit: int = PAGE_FILES_MAX) -> DamagedPage:
        """List one page of the files at or below a path that cannot be read now, in the order of their paths."""
        ...

    async def rename(
        self, old: str, new: str, *, replaces: bool = False, into_folder: bool = False, may_shorten_keep: bool = True
    ) -> MovedAnswer:
        """Move a path, and report lost copies. With `into_folder`, a folder at `new` receives it, as with mv(1).

        Settings move with the path. If `may_shorten_keep` is false and the new path has a longer `keep`, the shorter
        `keep` is not moved.
        """
        ...

    async def remove(self, path: str, *, for_good: bool = False) -> RemovedAnswer:
        """Move a path to the trash, or erase it with all its versions, and report what went."""
        ...

    async def history(self, path: str, limit: int = 1000) -> LogAnswer:
        """List the versions of a file, or the changes in a folder, newest first; with `PATH@TIME`, those until then.

        They include the versions under earlier names. Show a version only to those who may read its `path` or `present_path`.
        """
        ...

    async def trash(self, folder: str = "", limit: int = 1000, words: str = "") -> TrashAnswer:
        """List what was deleted in a folder and can be restored, latest first.

        `words` select names as in `search`, also inside deleted folders. The trash's total sizes are then left out.
        """
        ...

    async def restore(
        self, path: str, *, trash_later: bool = False, partial: bool = False, source: str = "", deleted_ms: int = 0
    ) -> BroughtBackAnswer:
        """Bring back what was last deleted at a path, or with `PATH@TIME` what was there then.

        `trash_later` needs a time, and moves what came after it to the trash, unless that may be all that is left of a file.
        Without `partial`, a folder is not restored if it would then mix two moments: `past.MixedRestoreError` says why.
        `source` is the path that a file had at that time, if it has been renamed. `deleted_ms` chooses an item of `trash`.
        """
        ...

    async def empty_trash(self, path: str) -> RemovedAnswer:
        """Erase the deleted files and old versions at and below a path.

        "" is the whole pool. That also deletes the cached blocks of expired versions, which may take half a minute.
        """
        ...

    async def policy(self, path: str) -> PolicyAnswer:
        """Return the settings in force at a path, whether or not anything is there."""
        ...

    async def preview_policy(self, path: str, change: PolicyChange) -> PolicyPreview:
        """Count the trash that `set_policy` would destroy. Changes nothing."""
        ...

    async def set_policy(self, path: str, change: PolicyChange, *, makes_folder: bool = False) -> PolicyAnswer:
        """Change settings of a path. A missing folder is made if `makes_folder`, or if a key for programs names it."""
        ...
