"""Decides when a lookup also fetches the entries that follow its name.

Programs such as rsync and git ask for a folder's names in order, without listing it. Each entry that is fetched ahead
costs one credit, and earns several if a program then asks for it. So a program that visits few names wastes little.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from ralnode.util.folders import joined
from ralnode_command_mount.messages import PAGE_ENTRIES

_ENTRIES_MIN: Final = 16
_HIT_CREDIT: Final = 8
"""A request of its own costs at least as much as this many entries of a page."""
_PROVEN_CREDIT: Final = 400
"""With this much credit, a program is taken to walk a tree, and even the first name of a folder fetches a page."""
_MISS_CREDIT: Final = 0.25
"""The credit for a lookup in order that found too little. After many of them, another page is tried."""


class LookAhead:
    """The recent lookups of one mount."""

    def __init__(self) -> None:
        self._credit = float(_ENTRIES_MIN)
        self._last_found = ""
        """The path of the last lookup, or "" if it found nothing."""
        self._unasked: set[str] = set()
        """The paths of the last page for which no program has asked yet."""

    def note_lookup(self, path: str, *, is_found: bool) -> None:
        self._last_found = path if is_found else ""
        if path in self._unasked:
            self._unasked.remove(path)
            self._credit = min(self._credit + _HIT_CREDIT, PAGE_ENTRIES)

    def page_limit(self, path: str) -> int:
        """Return how many entries to fetch from an unknown path onwards, or 0 to ask only for that path."""
        is_in_order = "" < self._last_found < path and self._last_found.rpartition("/")[0] == path.rpartition("/")[0]
        is_proven = self._last_found and self._credit >= _PROVEN_CREDIT
        if not (is_in_order or is_proven):
            return 0
        if self._credit < _ENTRIES_MIN:
            self._credit += _MISS_CREDIT
            return 0
        return int(self._credit)

    def note_page(self, folder: str, names: Sequence[str]) -> None:
        """Pay for a page with these further names. Even an empty one has cost a request."""
        self._credit = max(0, self._credit - len(names) - 1)
        self._unasked = {joined(folder, name) for name in names}
