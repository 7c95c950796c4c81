"""`ItemCache` remembers the items at recently used paths, since programs ask again for each range that they read."""

from __future__ import annotations

from typing import Final

from ralnode.api import Item
from ralnode.namespace.service.database import NamespaceDb

_ITEMS_MAX: Final = 4096
"""The most items that are cached. They take about 3 MiB, or more with long names and facts."""
_META_MAX: Final = 8
"""A file with more metadata pairs than this is not cached. A program may set hundreds, which take 34 KB."""


class ItemCache:
    """A cache of items by path, which every change of the namespace empties."""

    def __init__(self, db: NamespaceDb) -> None:
        self._db = db
        self._items: dict[str, Item] = {}
        self._change_count = 0

    def current(self) -> dict[str, Item]:
        """Return the cached items. Call this before a lookup, and pass the result to `remember` afterwards."""
        if self._change_count != self._db.change_count or len(self._items) >= _ITEMS_MAX:
            self._items, self._change_count = {}, self._db.change_count
        return self._items

    def remember(self, known: dict[str, Item], item: Item) -> None:
        """Cache an item, unless a change has replaced `known` since the lookup began."""
        if known is self._items and len(item.facts.meta) <= _META_MAX:
            known[item.path] = item
