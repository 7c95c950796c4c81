"""`PathLock` keeps the rename of a folder from changing a path while a request with that path is on its way.

A rename takes time in proportion to its files, so it locks only its old and its new name, with everything below them.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import TYPE_CHECKING

from ralnode.util.folders import is_within

if TYPE_CHECKING:
    from ralnode_command_mount.client.inodes import Inode

type Place = Inode | tuple[Inode, str]
"""An inode, or a name in a folder. Its path may change while a request waits."""


class PathLock:
    """The locked paths of one mount. Renames go first. A holder must not ask for the lock again."""

    def __init__(self) -> None:
        self._used: list[str] = []
        self._renamed: list[str] = []
        self._has_released = asyncio.Event()

    @asynccontextmanager
    async def shared(self, *places: Place) -> AsyncIterator[None]:
        """Keep the paths of some places as they are, for one request."""
        while _is_any_within(_paths_of(places), self._renamed):
            await self._has_released.wait()
        with self._holding(self._used, _paths_of(places)):
            yield

    @asynccontextmanager
    async def exclusive(self, *places: Place) -> AsyncIterator[None]:
        """Hold the names of a folder's rename alone."""
        paths = _paths_of(places)
        while _is_any_within(paths, self._renamed) or _is_any_within(self._renamed, paths):
            await self._has_released.wait()
            paths = _paths_of(places)
        with self._holding(self._renamed, paths):
            while _is_any_within(self._used, paths):
                await self._has_released.wait()
            yield

    @contextmanager
    def _holding(self, held: list[str], paths: list[str]) -> Iterator[None]:
        held.extend(paths)
        try:
            yield
        finally:
            for path in paths:
                held.remove(path)
            self._has_released.set()  # this wakes all who wait now
            self._has_released.clear()


def _paths_of(places: Iterable[Place]) -> list[str]:
    """Return the present paths. Those in snapshots are left out, since no rename changes them."""
    names = [place if isinstance(place, tuple) else (place, "") for place in places]
    return [inode.path(name) for inode, name in names if not inode.is_in_snapshots]


def _is_any_within(paths: list[str], folders: list[str]) -> bool:
    return any(is_within(path, folder) for folder in folders for path in paths)
