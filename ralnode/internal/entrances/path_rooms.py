"""The optional extension of the tree that tells the bundled entrances how much room there is at a path."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol

from ralnode.api import NotFoundError, Room
from ralnode.api.roles.pool_tree import PoolTree
from ralnode.util.optional import offers


class PathRooms(Protocol):
    """The limits on new files at a path. Trash that would give way to them counts as free."""

    async def in_pool(self, path: str) -> Room:
        """Return the pool's room for files with the number of copies that this path has."""
        ...

    async def in_quotas(self, path: str) -> Mapping[str, Room]:
        """Return the room in each quota over a path, by the quota's folder."""
        ...


class HasPathRooms(Protocol):
    """A tree that offers `PathRooms`."""

    @property
    def path_rooms(self) -> PathRooms: ...


class _PublicRooms:
    """The nearest figures that the public methods of any tree give."""

    def __init__(self, tree: PoolTree) -> None:
        self._tree = tree

    async def in_pool(self, path: str) -> Room:
        return await self._tree.room()

    async def in_quotas(self, path: str) -> Mapping[str, Room]:
        try:
            policy = await self._tree.policy(path)
        except NotFoundError:
            return {}
        rooms = {}
        for quota in policy.quotas:
            used_bytes = quota.used_bytes - quota.exempt_bytes
            rooms[quota.folder] = Room(used_bytes, max(0, quota.quota_bytes - used_bytes))
        return rooms


def path_rooms_of(tree: PoolTree) -> PathRooms:
    """Return a tree's extension, or a substitute if it has none."""
    return tree.path_rooms if offers(tree, HasPathRooms) else _PublicRooms(tree)
