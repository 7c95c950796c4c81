"""The keys of a bucket in S3's order, from the folders of the tree."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Final, NamedTuple

from ralnode.api import Item, NotFoundError, OccupiedError, Tree

KEYS_MAX: Final = 1000
_AFTER: Final = "\x01"
"""Behind the name of a file, the next one that there can be: no name has a zero byte."""
_AFTER_SLASH: Final = "0"


class Page(NamedTuple):
    items: Sequence[Item]
    """Files, marked folders and empty ones that somebody made; if it is flat, all folders that are not vacant."""
    is_truncated: bool


def next_name(item: Item) -> str:
    """From where `Tree.list` goes on."""
    return item.name + (_AFTER_SLASH if item.is_folder else _AFTER)


async def keys(tree: Tree, bucket: str, prefix: str, after: str, limit: int, *, is_flat: bool) -> Page:
    """Those that begin with the prefix, behind the key or folder `after`. `is_flat`: without what is in the folders there, as with the
    delimiter `/`."""
    base, slash, begins = prefix.rpartition("/")
    start = after + _AFTER if after else ""
    if is_flat and after.endswith("/") and after != prefix:
        start = after.removesuffix("/") + _AFTER_SLASH
    if start > prefix and not start.startswith(base + slash):
        return Page((), False)
    start = start[len(base + slash) :] if start > prefix else begins
    walk = _Walk(tree, begins, limit + 1, is_flat)
    try:
        await walk.run(f"{bucket}/{base}" if base else bucket, start)
        if base and not start:
            top = await tree.stat(f"{bucket}/{base}")
            if top.is_marked or not (walk.found or top.is_vacant):
                walk.found.insert(0, top)
    except (NotFoundError, OccupiedError):
        pass  # no key begins like this
    return Page(walk.found[:limit], len(walk.found) > limit)


class _Level:
    """A folder that the walk is in."""

    def __init__(self, path: str, start: str, folder: Item | None, count: int) -> None:
        self.path = path
        self.start = start
        """From this key on, within the folder."""
        self.empty = None if start else folder
        """What is found if nothing is in it."""
        self.count = count
        """Found before."""
        self.page: deque[Item] = deque()
        self.read_count = 0
        self.is_last = False


class _Walk:
    """Without recursion: a path can have 500 folders."""

    def __init__(self, tree: Tree, begins: str, limit: int, is_flat: bool) -> None:
        self.found: list[Item] = []
        self._tree = tree
        self._begins = begins
        self._limit = limit
        self._is_flat = is_flat

    async def run(self, top: str, start: str) -> None:
        levels = [_Level(top, start, None, 0)]
        while levels and len(self.found) < self._limit:
            level = levels[-1]
            if level.page:
                item = level.page.popleft()
                if len(levels) == 1 and not item.name.startswith(self._begins):
                    return
                if item.is_folder and not (self._is_flat or item.is_vacant):
                    name, _, rest = level.start.partition("/")
                    levels.append(_Level(item.path, rest if item.name == name else "", item, len(self.found)))
                    if item.is_marked and not levels[-1].start:
                        self.found.append(item)
                elif not item.is_vacant:
                    self.found.append(item)
                if not level.page:
                    level.start = next_name(item)
            elif not level.is_last:
                await self._read(level)
            else:
                levels.pop()
                if level.empty is not None and len(self.found) == level.count:
                    self.found.append(level.empty)

    async def _read(self, level: _Level) -> None:
        name, slash, _ = level.start.partition("/")
        wanted = max(self._limit - len(self.found), level.read_count)  # growing, to get past many vacant folders
        level.read_count = min(level.read_count + wanted, KEYS_MAX)
        level.page.extend(await self._tree.list(level.path, name + slash, wanted))
        level.is_last = len(level.page) < wanted
