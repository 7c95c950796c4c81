"""`VersionedTree`: a tree that shows its history as object stores do. Nothing here destroys or shortens it."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from ralnode.api.roles.tree import Item, Tree


@dataclass(frozen=True, slots=True)
class FileVersion:
    """A kept version of a file, or a deletion of it."""

    item: Item
    """Of a deletion only `path`, `written_ms` and `version`, which `Tree.stat` does not know."""
    is_deletion: bool = False


class VersionedTree(Tree, Protocol):
    """Extends `Tree` with what a key for programs may do with history. Raises what `Tree` raises."""

    async def list_kept(self, folder: str, start: str = "", limit: int = 1000) -> Sequence[Item]:
        """List a folder as `list` does, with the deleted files that are still kept and the folders that have some.

        What is no longer there has only `path` and `is_folder`. A name can come twice, as a file and as a folder.
        Where nothing is or was, the list is empty.
        """
        ...

    async def timeline(self, path: str) -> Sequence[FileVersion]:
        """List a file's kept versions and deletions, newest first; the first holds now. Empty if no version is kept."""
        ...

    async def revert(self, path: str, latest: str, to: str) -> None:
        """Write the kept version `to` again as the newest, or delete the file if `to` is empty.

        Raises ChangedError unless the timeline begins with the version `latest`. What is replaced gets its full `keep`.
        """
        ...
