"""Sorts the folders behind shared links, and keeps large listings briefly while a visitor pages through them.

A link never gains a file, so a kept listing can only name a file that was shared a moment ago. The link itself, and
every download, are checked anew for each request.
"""

from __future__ import annotations

import asyncio
from typing import Final

from ralnode.api import Reading
from ralnode.api.ordering import SortedListing
from ralnode_ui_web.bounds import SHARED_SORTS_MAX
from ralnode_ui_web.filelist import Query
from ralnode_ui_web.listings import read_shared

KEPT_ENTRIES_MIN: Final = 5000
"""A smaller folder is sorted for every request, which takes a fraction of a second."""
_KEPT_SECONDS: Final = 60.0
_KEPT_LISTINGS_MAX: Final = 3
"""A listing of 100,000 entries takes about 12 MB."""


class SharedListings:
    """The sorter of shared folders. It sorts only a few at a time, which limits its memory."""

    def __init__(self) -> None:
        self._slots = asyncio.Semaphore(SHARED_SORTS_MAX)
        self._kept: dict[tuple[str, str, str], SortedListing] = {}

    async def current(self, folder: Reading, order: str) -> SortedListing:
        """Return a folder's entries as they are now."""
        async with self._slots:
            return await read_shared(folder, order)

    async def recent(self, folder: Reading, query: Query) -> SortedListing:
        """Return the entries of the folder that `query` has opened. A large listing may be up to a minute old."""
        key = query.secret, query.path, query.order
        if key in self._kept:
            return self._kept[key]
        listing = await self.current(folder, query.order)
        if len(listing) >= KEPT_ENTRIES_MIN and len(self._kept) < _KEPT_LISTINGS_MAX:
            self._kept[key] = listing
            asyncio.get_running_loop().call_later(_KEPT_SECONDS, self._kept.pop, key, None)
        return listing
