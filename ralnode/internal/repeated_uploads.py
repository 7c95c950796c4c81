"""The extension of `NodeApi` with which the bundled page finds out what has become of an upload."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from typing import Any, Protocol

from ralnode.api import Content


class FollowsUploads(Protocol):
    """What a node offers to the page beyond `NodeApi`. No method checks a grant."""

    async def add(
        self,
        content: Content,
        pieces: AsyncIterator[bytes],
        *,
        since_ms: int | None = None,
        needed_folder: str = "",
        may_be_repeat: bool = True,
    ) -> Mapping[str, Any]:
        """Do what `NodeApi.add` does. Without `may_be_repeat`, the caller knows that no earlier attempt was stored, so
        equal content that has arrived after `since_ms` is somebody else's save and does not stand in for this one.
        """
        ...

    async def has_heard_of(self, version: str) -> bool:
        """Tell whether this node has ever known the version with this id, even if it has been erased since."""
        ...

    async def shown_path_of(self, path: str, root: str) -> str:
        """Return where the content with this CID, which was saved at `path`, is shown now: at that path or as its
        conflict copy. Return "" if it has been replaced, moved or deleted.
        """
        ...
