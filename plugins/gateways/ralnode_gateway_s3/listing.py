"""The walk that turns the pool's tree of folders into S3's flat, sorted list of keys.

`keys` returns one page, with prefixes and delimiters applied; `lists.py` formats it. A folder appears as a key that
ends in `/` if it is *marked* (written as an S3 object), or if it is empty and was made explicitly. A *vacant* folder,
which existed only for files that have since gone, is skipped.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Final, NamedTuple

from ralnode.api import BadNameError, FolderPage, Item, NotFoundError, OccupiedError, Summary, VersionedTree

KEYS_MAX: Final = 1000
_AFTER: Final = "\x01"
"""The suffix that makes the smallest name greater than a file's name, given that no name contains a zero byte."""
_AFTER_SLASH: Final = "0"
"""The character after `/`. Appended to a folder's name, it sorts after every key in that folder."""
_AFTER_ALL: Final = "\U0010ffff" * 64
"""A suffix that sorts after every possible rest of a name, since a name has at most 255 bytes."""
_READ_AFTER_JUMP: Final = 8
"""The number of names to read after skipping a common prefix that outlasted a read. It is small, because the next
prefix may cover as many names.
"""


class ListedKey(NamedTuple):
    key: str
    item: Summary | None
    """The file, marked folder or explicitly made empty folder. It is None if the key is a common prefix."""


class Page(NamedTuple):
    entries: Sequence[ListedKey]
    is_truncated: bool


def next_name(item: Item | Summary) -> str:
    """Return the `start` with which `Tree.list` continues after this item."""
    return item.name + (_AFTER_SLASH if item.is_folder else _AFTER)


def common_prefix(key: str, prefix: str, delimiter: str) -> str:
    """Return the key up to and including the first delimiter after the prefix, or "" if there is none."""
    index = key.find(delimiter, len(prefix)) if delimiter and key.startswith(prefix) else -1
    return key[: index + len(delimiter)] if index >= 0 else ""


async def keys(
    tree: VersionedTree,
    bucket: str,
    prefix: str,
    after: str,
    limit: int,
    *,
    delimiter: str = "",
    with_deleted: bool = False,
) -> Page:
    """Return up to `limit` keys and common prefixes that begin with `prefix` and sort after `after`. `with_deleted`
    includes deleted files that still have kept versions.
    """
    base, slash, begins = prefix.rpartition("/")
    start = after + _AFTER if after else ""
    if common := common_prefix(after, prefix, delimiter):
        start = _behind(common)
    if "//" in f"/{prefix}" or (start > prefix and not start.startswith(prefix)):
        return Page((), False)
    start = start[len(base + slash) :] if start > prefix else begins
    walk = _Walk(tree, prefix, delimiter, limit + 1, with_deleted=with_deleted)
    try:
        await walk.run(f"{bucket}/{base}" if base else bucket, start)
        if base and not start:
            top = Summary.of(await tree.stat(f"{bucket}/{base}"))
            if top.is_folder and (await walk.is_key(top) or not (walk.found or top.is_vacant)):
                walk.found.insert(0, ListedKey(prefix, top))
    except BadNameError, NotFoundError, OccupiedError:
        pass  # no key begins like this
    return Page(walk.found[:limit], len(walk.found) > limit)


def _behind(common: str) -> str:
    """Return a start position that follows all keys with this common prefix."""
    return common[:-1] + _AFTER_SLASH if common.endswith("/") else common + _AFTER_ALL


def _key(item: Summary) -> str:
    return item.path.partition("/")[2] + "/" * item.is_folder


class _Level:
    """The state of the walk in one folder."""

    def __init__(self, path: str, start: str, folder: Summary | None, count: int) -> None:
        self.path = path
        self.start = start
        """The key, relative to the folder, at which the walk continues."""
        self.empty = None if start else folder
        """The item to list if the folder turns out to be empty."""
        self.count = count
        """The number of entries that had been found when the walk entered the folder."""
        self.page: deque[Summary] = deque()
        self.read_count = 0
        self.read_max = KEYS_MAX + 1
        self.is_last = False


class _Walk:
    """A depth-first walk that collects up to `limit` entries in `found`. It uses a stack instead of recursion, because
    a path can be 500 folders deep.
    """

    def __init__(self, tree: VersionedTree, prefix: str, delimiter: str, limit: int, *, with_deleted: bool) -> None:
        self.found: list[ListedKey] = []
        self._tree = tree
        self._with_deleted = with_deleted
        self._ahead: dict[str, FolderPage] = {}
        """The first pages of the folders that the latest deep read has passed through."""
        self._prefix = prefix
        self._delimiter = delimiter
        self._limit = limit

    async def run(self, top: str, start: str) -> None:
        levels = [_Level(top, start, None, 0)]
        while levels and len(self.found) < self._limit:
            level = levels[-1]
            if level.page:
                self._take_files(level)
                item = level.page.popleft()
                key = _key(item)
                if not key.startswith(self._prefix):
                    return
                if inner := await self._visit(level, item, key):
                    levels.append(inner)
            elif not level.is_last:
                await self._read(level)
            else:
                levels.pop()
                if level.empty is not None and len(self.found) == level.count:
                    self.found.append(ListedKey(_key(level.empty), level.empty))

    def _take_files(self, level: _Level) -> None:
        """Add the leading files of a page, which is the usual case. One entry is left, to advance `level.start`."""
        page = level.page
        if self._delimiter or "/" in level.start:
            return
        for _ in range(min(len(page), self._limit - len(self.found)) - 1):
            key = page[0].path.partition("/")[2]
            if page[0].is_folder or not key.startswith(self._prefix):
                return
            self.found.append(ListedKey(key, page.popleft()))

    async def is_key(self, folder: Summary) -> bool:
        """Tell whether a folder is listed as a key regardless of what the walk finds in it. In a listing of versions,
        deleted files must not hide a folder that is empty now.
        """
        if folder.is_marked or not self._with_deleted:
            return folder.is_marked
        start, count = "", 1
        try:
            while page := await self._tree.list(folder.path, start, count):
                if not all(item.is_vacant for item in page):
                    return False
                start, count = next_name(page[-1]), KEYS_MAX
            return not (await self._tree.stat(folder.path)).is_vacant
        except NotFoundError, OccupiedError:  # only deleted files have this folder
            return False

    async def _visit(self, level: _Level, item: Summary, key: str) -> _Level | None:
        """Add an item's entry, if it has one, and return the level to descend into, if any."""
        inner = None
        name, _, rest = level.start.partition("/")
        level.start = next_name(item)
        if item.is_vacant:
            return None
        if common := common_prefix(key, self._prefix, self._delimiter):
            self.found.append(ListedKey(common, None))
            self._jump(level, common)
        elif item.is_folder:
            inner = _Level(item.path, rest if item.name == name else "", item, len(self.found))
            if not inner.start and await self.is_key(item):
                self.found.append(ListedKey(key, item))
        else:
            self.found.append(ListedKey(key, item))
        return inner

    def _jump(self, level: _Level, common: str) -> None:
        """Skip the remaining keys of a common prefix without reading them. The prefix ends within a name of this
        folder, since the walk would otherwise not have entered it.
        """
        while level.page and _key(level.page[0]).startswith(common):
            level.page.popleft()
        if not level.page:
            level.start = _behind(common).rpartition("/")[2]
            level.read_count, level.read_max = 0, _READ_AFTER_JUMP

    async def _read(self, level: _Level) -> None:
        name, slash, rest = level.start.partition("/")
        wanted = min(self._limit - len(self.found), level.read_max)
        wanted = max(wanted, level.read_count)  # growing, to get past many vacant folders
        level.read_count = min(level.read_count + wanted, KEYS_MAX)
        has_prefix = f"{level.path.partition('/')[2]}/".lstrip("/").startswith(self._prefix)
        is_deep = has_prefix and not self._delimiter  # the walk will enter every subfolder
        if is_deep and rest:  # it continues inside the first one, which a deep read would list from its beginning
            wanted = 1
            is_deep = False
        try:
            if self._with_deleted:
                items = await self._tree.list_kept(level.path, name + slash, wanted)
                page = FolderPage([Summary.of(item) for item in items], len(items) < wanted)
            else:
                if level.start or level.path not in self._ahead:
                    self._ahead = dict(await self._tree.summarize(level.path, name + slash, wanted, is_deep=is_deep))
                page = self._ahead.pop(level.path)
        except NotFoundError, OccupiedError:  # it has gone since the folder above was read
            level.empty = None
            page = FolderPage((), is_last=True)
        level.page.extend(page.items)
        level.is_last = page.is_last
