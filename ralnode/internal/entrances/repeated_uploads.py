"""The extensions of `NodeApi` and its tree with which the bundled page finds out what has become of an upload."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Mapping, Sequence
from typing import Any, Protocol

from ralnode.api import Content, FileVersion, Root


class FollowsUploads(Protocol):
    """What a node offers to the page beyond `NodeApi`. Only `add` checks a right."""

    async def add(
        self,
        content: Content,
        pieces: AsyncIterator[bytes],
        *,
        since_ms: int | None = None,
        needed_folder: str = "",
        may_be_repeat: bool = True,
        mark: int | None = None,
        user_id: str = "",
    ) -> Mapping[str, Any]:
        """Add a streamed file, as `NodeApi.add` does.

        Set `may_be_repeat` to False if no earlier attempt can have been stored. Equal content that has arrived after
        `since_ms` is then somebody else's save, and this upload still gets a version of its own.

        With a `mark` from the command `renamed_path`, the upload follows the later moves of its folders, and raises
        ChangedError if one of them has gone. The user with `user_id` must have the right to write where it lands.
        """
        ...

    async def has_heard_of(self, version: str) -> bool:
        """Tell whether this node has ever known the version with this id, even if it has been erased since."""
        ...

    async def shown_path_of(self, path: str, root: str) -> str:
        """Return the path under which a version that was saved at `path` is listed now. `root` is its CID.

        The result is `path` or the name of a conflict copy. It is "" if the version was replaced, moved or deleted.
        """
        ...


class ReadsLatestVersions(Protocol):
    """What a node's tree offers to the page beyond `PoolTree`."""

    def latest_two(self, path: str, root: Root = b"") -> Awaitable[Sequence[FileVersion]]:
        """Return the first two entries of `VersionedTree.timeline` without reading the others.

        No other entry was written later than both. With a `root`, return the first version that has this content, and
        the entry after it.
        """
        ...
