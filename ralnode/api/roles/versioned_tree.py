"""`VersionedTree` adds to `Tree` the history that versioned object stores show, for gateways such as S3.

A file's *timeline* lists its versions and its deletions, which S3 calls delete markers. No method here destroys or
shortens the history that the pool's owner sees.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple, Protocol

import msgspec

from ralnode.api.roles.tree import ANY, Condition, Item, Tree


@dataclass(frozen=True, slots=True)
class FileVersion:
    """A kept version of a file, or a deletion of it."""

    item: Item
    """The version's attributes. A deletion has only `path`, `written_ms` and a `version` that `Tree.stat` does not
    know.
    """
    is_deletion: bool = False


class Summary(msgspec.Struct, frozen=True, gc=False):
    """The attributes of an `Item` that an object store lists. They are much quicker to read than the whole item."""

    path: str
    is_folder: bool
    size_bytes: int
    etag: str
    modified_ms: int
    """The time when the version was written, or else its time of modification."""
    is_marked: bool = False
    is_vacant: bool = False

    @classmethod
    def of(cls, item: Item) -> Summary:
        modified_ms = item.written_ms or item.facts.mtime_ms
        return cls(
            item.path, item.is_folder, item.size_bytes, item.facts.etag, modified_ms, item.is_marked, item.is_vacant
        )

    @property
    def name(self) -> str:
        return self.path.rpartition("/")[2]


class FolderPage(NamedTuple):
    """Consecutive entries of a folder, and whether no others follow them."""

    items: Sequence[Summary]
    is_last: bool


class VersionedTree(Tree, Protocol):
    """Extends `Tree` with what a key for programs may do with history. Raises what `Tree` raises."""

    async def summarize(
        self, folder: str, start: str = "", limit: int = 1000, *, is_deep: bool = False
    ) -> Mapping[str, FolderPage]:
        """List a folder as `list` does, and return the page under the folder's path.

        With `is_deep`, the first pages of subfolders may come too. The walk then goes depth first, and `limit` counts
        the entries of all pages. At most as many entered folders may come on top.
        """
        ...

    async def list_kept(self, folder: str, start: str = "", limit: int = 1000) -> Sequence[Item]:
        """List a folder as `list` does, with the deleted files that are still kept and the folders that have some.

        What is no longer there has only `path` and `is_folder`. A name can come twice, as a file and as a folder.
        Where nothing is or was, the list is empty.
        """
        ...

    async def timeline(self, path: str) -> Sequence[FileVersion]:
        """List a file's kept versions and deletions, newest first; the first holds now."""
        ...

    async def deletion(self, path: str) -> FileVersion | None:
        """Return the first of a timeline if it is a deletion. Cheaper than `timeline` for a file with many versions."""
        ...

    async def add_deletion(self, path: str, only_if: Condition = ANY) -> FileVersion | None:
        """Delete the file at a path, never a folder, and return the new deletion.

        The timeline gets one even if no file is there, unless `limits.BLANK_DELETIONS_MAX` of those are kept: then None.
        """
        ...

    async def withdraw(self, path: str, versions: Collection[str]) -> Sequence[FileVersion]:
        """Take versions and deletions out of a timeline for good, and return those that were in it.

        What is first then holds: an earlier version becomes the file again, under its id and date. Raises OccupiedError
        if a folder is in its way. `versions` and `stat` no longer find what was withdrawn; the pool's owner still does.
        """
        ...
