"""`KnownPaths` remembers what the node has said about paths, and forgets what a notice has outdated. lookups.py feeds it.

It also knows absent names. Nothing is below a path that does not exist, so if a folder is then made there, it has only
the names that notices have mentioned since.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from ralnode_command_mount.messages import MountEntry

_PLACES_MAX: Final = 20_000
"""The number of paths at which all are forgotten. Each takes up to 1 KB, plus its extended attributes."""


@dataclass(slots=True)
class _Place:
    is_complete: bool = False
    """Whether every name that `children` lacks is absent from the pool."""
    is_known: bool = False
    """Whether `entry` is what the node would answer."""
    entry: MountEntry | None = None
    children: dict[str, _Place] = field(default_factory=dict)


class KnownPaths:
    """A tree of the paths in the mounted folder."""

    def __init__(self) -> None:
        self.clear()

    def clear(self) -> None:
        self._top = _Place()
        self._place_count = 0

    def __getitem__(self, path: str) -> MountEntry | None:
        """Return the entry at a path, or None if the path is absent. Raise KeyError if only the node can tell."""
        place = self._top
        for name in path.split("/"):
            if place.is_complete and name not in place.children:
                return None
            place = place.children[name]
        if not place.is_known:
            raise KeyError(path)
        return place.entry

    def note_entry(self, path: str, entry: MountEntry | None) -> None:
        """Remember the answer to a `Stat`."""
        place = self._walk(path)[-1]
        place.is_known, place.entry = True, entry
        if entry is None:
            place.is_complete, place.children = True, {}

    def note_page(self, folder: str, entries: Sequence[MountEntry], *, is_whole: bool) -> None:
        """Remember the answer to a `List`."""
        place = self._walk(folder)[-1]
        for entry in entries:
            child = self._child(place, entry.name)
            child.is_known, child.entry = True, entry
        place.is_complete |= is_whole

    def note_changed(self, path: str) -> None:
        """Forget a path, and the folders above it that have no row, since those come and go with their content."""
        *above, place = self._walk(path)
        place.is_known = False
        for folder in above:
            folder.is_known &= folder.entry is not None and folder.entry.ctime_ns != 0

    def _walk(self, path: str) -> list[_Place]:
        """Return the places from the top down to a path, and add those that are missing."""
        if self._place_count >= _PLACES_MAX:
            self.clear()
        places = [self._top]
        for name in path.split("/") if path else ():
            places.append(self._child(places[-1], name))
        return places

    def _child(self, place: _Place, name: str) -> _Place:
        if name not in place.children:
            place.children[name] = _Place(is_complete=place.is_complete)
            self._place_count += 1
        return place.children[name]
