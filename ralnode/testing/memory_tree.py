"""`MemoryTree` keeps files, folders and their history in dictionaries, so that gateways can be tested without a node.

The same tests hold it and a node's tree to one behaviour. `Tree` and `VersionedTree` document its methods.
"""

from __future__ import annotations

import hashlib
import time
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import count, islice
from typing import Final

from ralnode.api import (
    ANY,
    NO_FACTS,
    BadNameError,
    ChangedError,
    Condition,
    Facts,
    FileVersion,
    FolderPage,
    Item,
    NotEmptyError,
    NotFoundError,
    OccupiedError,
    RefusedError,
    Room,
    Staged,
    StorageFullError,
    Summary,
    UsageError,
    joined_etag,
)
from ralnode.api.limits import MIB
from ralnode.dag import cid
from ralnode.namespace.model.attributes import Write, carry
from ralnode.namespace.model.folders import folder_facts, given_facts
from ralnode.namespace.model.rows import check_path, decode_facts, encode_facts, folders_above
from ralnode.util.filenames import is_equivalent
from ralnode.util.folders import is_below, is_within, joined


class MemoryTree:
    """An implementation of `ralnode.api.VersionedTree` whose trash never expires."""

    def __init__(self, capacity_bytes: int = 1024 * MIB, clock: Callable[[], float] = time.time) -> None:
        self._capacity_bytes = capacity_bytes
        self._clock = clock
        self._there: dict[str, Item] = {}
        """The live files and the explicitly created folders, by path."""
        self._implied: set[str] = set()
        """The folders that remain, possibly vacant, after something in them was deleted."""
        self._versions: dict[str, list[FileVersion]] = {}
        """The timeline of each file, newest first."""
        self._contents: dict[bytes, bytes] = {}
        self._staged: dict[str, bytes] = {}
        """The CID of each staged upload that has not been forgotten, by its id."""
        self._numbers: Final = count(1)

    async def stat(self, path: str, version: str = "") -> Item:
        if version:
            found = next((item for item in self._kept(path) if item.version == version), None)
        else:
            found = self._item_at(path)
        if found is None:
            raise NotFoundError(f"there is no file or folder {path!r}")
        return found

    def _kept(self, path: str) -> Sequence[Item]:
        return [each.item for each in self._versions.get(path, ()) if not each.is_deletion]

    def _item_at(self, path: str) -> Item | None:
        """Return the item at a path, including folders that exist only implicitly, or None."""
        if path in self._there:
            return self._there[path]
        if not path or next(self._below(path), None):
            return Item(path, is_folder=True)
        is_kept = any(is_within(each, path) for each in self._implied)
        return Item(path, is_folder=True, is_vacant=True) if is_kept else None

    async def resolve(self, path: str) -> str:
        names = path.split("/")
        for depth, name in enumerate(() if path.isascii() else names):
            found = [each for each in self._names_in("/".join(names[:depth])) if is_equivalent(each, name)]
            names[depth] = found[0] if len(found) == 1 else name
        return "/".join(names)

    def _names_in(self, folder: str) -> set[str]:
        start = joined(folder, "")
        return {
            path[len(start) :].partition("/")[0] for path in (*self._there, *self._implied) if path.startswith(start)
        }

    def _forget_implied(self, path: str) -> None:
        self._implied = {each for each in self._implied if not is_within(each, path)}

    def _below(self, folder: str) -> Iterator[Item]:
        return (item for path, item in self._there.items() if is_below(path, folder))

    async def is_folder(self, path: str) -> bool:
        try:
            return (await self.stat(path)).is_folder
        except NotFoundError:
            return False

    async def list(self, folder: str, start: str = "", limit: int = 1000) -> Sequence[Item]:
        if not (await self.stat(folder)).is_folder:
            raise OccupiedError(f"{folder} is a file, no folder")
        items = [item for name in self._names_in(folder) if (item := self._item_at(joined(folder, name)))]
        keys = {(item.name + "/" * item.is_folder).encode(): item for item in items}
        return [keys[key] for key in islice((key for key in sorted(keys) if key >= start.encode()), limit)]

    async def open(self, file: Item, start: int = 0, end: int | None = None) -> AsyncGenerator[bytes]:
        data = self._contents[file.cid][start:end]
        return _pieces(data)

    async def stage(
        self,
        source: AsyncIterator[bytes],
        *,
        is_part: bool = False,
        path: str = "",
        size_bytes: int | None = None,
        earlier_bytes: int = 0,
        upload_id: str = "",
    ) -> Staged:
        if size_bytes and size_bytes > (await self.room()).free_bytes:
            raise StorageFullError(f"there is no room for {path or 'this upload'}. Nothing was stored")
        data = bytearray()
        async for piece in source:
            data += piece
            if len(data) > (await self.room()).free_bytes:
                raise StorageFullError("the pool has no room for it. Nothing was stored")
        staged = self._keep(bytes(data))
        self._staged[staged.id] = staged.cid
        return staged

    def was_discarded(self, staged: Staged) -> bool:
        """Return False: this tree ends no upload by itself."""
        return False

    def _keep(self, data: bytes) -> Staged:
        key = cid.make(cid.RAW, data)
        self._contents[key] = data
        return Staged(key, len(data), hashlib.md5(data, usedforsecurity=False).hexdigest(), str(next(self._numbers)))

    async def forget(self, staged: Staged) -> None:
        self._staged.pop(staged.id, None)
        named = (item.cid for path in self._versions for item in self._kept(path))
        if staged.cid not in {*named, *self._staged.values()}:
            self._contents.pop(staged.cid, None)

    async def put(self, path: str, parts: Sequence[Staged], facts: Facts = NO_FACTS, only_if: Condition = ANY) -> Item:
        self._check(path, only_if, is_folder=False)
        whole = self._keep(b"".join(self._contents[part.cid] for part in parts))
        etag = facts.etag or (whole.md5 if len(parts) < 2 else joined_etag(parts))
        if (replaced := self._there.get(path)) and not replaced.is_folder:
            facts = carry(Write.OVERWRITE, facts, replaced.facts)
        return self._name(path, replace(facts, etag=etag), whole.cid, whole.size_bytes)

    def _check(self, path: str, only_if: Condition, *, is_folder: bool) -> None:
        _check_name(path)
        there = self._item_at(path)
        if any((above := self._there.get(folder)) and not above.is_folder for folder in folders_above(path)):
            raise OccupiedError(f"a file is where a folder above {path} would be. Nothing was changed")
        if not only_if.allows(there):
            raise ChangedError(f"something else is at {path} than expected. Nothing was changed")
        if there is not None and there.is_folder != is_folder and not there.is_vacant:
            raise OccupiedError(f"{path} is a {'folder' if there.is_folder else 'file'}. Nothing was changed")

    def _name(self, path: str, facts: Facts, content: bytes, size_bytes: int) -> Item:
        """Write a new version of the file at `path` with content that is already stored."""
        now_ms = int(self._clock() * 1000)
        facts = replace(facts, mtime_ms=facts.mtime_ms or now_ms)
        try:
            facts = decode_facts(encode_facts(facts))
        except ValueError as error:
            raise UsageError(f"{error}. Nothing was changed") from None
        item = Item(path, False, size_bytes, facts, content, str(next(self._numbers)), written_ms=now_ms)
        self._there[path] = item
        self._forget_implied(path)
        self._versions.setdefault(path, []).insert(0, FileVersion(item))
        return item

    async def set_facts(self, path: str, facts: Facts) -> Item:
        item = await self.stat(path)
        if item.is_folder:
            self._there[path] = Item(
                path,
                is_folder=True,
                facts=_of_folder(replace(item.facts, mtime_ms=facts.mtime_ms)),
                is_marked=item.is_marked,
            )
            return self._there[path]
        facts = carry(Write.AMEND, facts, item.facts, has_mode=item.facts.mode is None)
        return self._name(path, replace(facts, etag=facts.etag or item.facts.etag), item.cid, item.size_bytes)

    async def update_facts(
        self, path: str, new_facts: Callable[[Item], Facts | None], only_if: Condition = ANY
    ) -> Item:
        item = await self.stat(path)
        self._check(path, only_if, is_folder=item.is_folder)
        facts = new_facts(item)
        return item if facts is None else await self.set_facts(path, facts)

    async def make_folder(self, path: str) -> Item:
        self._check(path, ANY, is_folder=True)
        return self._there.setdefault(path, Item(path, is_folder=True, facts=Facts(int(self._clock() * 1000))))

    async def mark_folder(self, path: str, *, is_marked: bool = True, facts: Facts = NO_FACTS) -> None:
        if is_marked:
            given, made = _of_folder(facts), await self.make_folder(path)
            dated = replace(given, mtime_ms=given.mtime_ms or made.facts.mtime_ms)
            self._there[path] = replace(made, facts=dated, is_marked=True)
        elif path in self._there and self._there[path].is_marked:
            del self._there[path]
            self._implied.add(path)

    async def delete(self, path: str, only_if: Condition = ANY, *, with_content: bool = True) -> None:
        item = await self.stat(path)
        if not only_if.allows(item):
            raise ChangedError(f"something else is at {path} than expected. Nothing was changed")
        below = [each.path for each in self._below(path)]
        if below and not with_content:
            raise NotEmptyError(f"{path} is not empty. Nothing was changed")
        for each in (path, *below):
            if (gone := self._there.pop(each, None)) and not gone.is_folder:
                self._note_deletion(each)
        self._forget_implied(path)
        self._implied.update(folders_above(path))

    async def copy(
        self,
        source: Item,
        new: str,
        facts: Facts | None = None,
        only_if: Condition = ANY,
        *,
        is_deep: bool = True,
        replaces: bool = False,
    ) -> Item:
        there = self._item_at(new)
        if replaces and there is not None and (there.is_folder or source.is_folder) and new != source.path:
            before = dict(self._there), set(self._implied), dict(self._versions)
            try:
                await self.delete(new, only_if)
                return await self.copy(source, new, facts, is_deep=is_deep)
            except Exception:
                self._there, self._implied, self._versions = before
                raise
        if not source.is_folder:
            self._check(new, only_if, is_folder=False)
            facts = source.facts if facts is None else replace(facts, etag=facts.etag or source.facts.etag)
            facts = carry(Write.AMEND, facts, source.facts)
            if there != source:
                facts = carry(Write.SAVE, facts, there.facts) if there else carry(Write.COPY, facts)
            return self._name(new, facts, source.cid, source.size_bytes)
        if is_within(new, source.path):
            raise RefusedError(f"{source.path} cannot be copied into itself. Nothing was changed")
        self._check(new, only_if, is_folder=True)
        if there is not None and not there.is_vacant:
            raise OccupiedError(f"{new} is there already. Nothing was changed")
        below = list(self._below(source.path)) if is_deep else []
        for item in below:
            self._check(new + item.path[len(source.path) :], ANY, is_folder=item.is_folder)
        self._there[new] = replace(source, path=new, is_vacant=False)
        self._implied |= {
            new + each[len(source.path) :] for each in self._implied if is_deep and is_within(each, source.path)
        }
        for item in below:
            path = new + item.path[len(source.path) :]
            if item.is_folder:
                self._there[path] = replace(item, path=path)
            else:
                self._name(path, item.facts, item.cid, item.size_bytes)
        return self._there[new]

    async def move(self, old: str, new: str, only_if: Condition = ANY, *, replaces: bool = False) -> Item:
        source = await self.stat(old)
        if old == new:
            raise RefusedError(f"{old} cannot be moved onto itself. Nothing was changed")
        item = await self.copy(source, new, only_if=only_if, replaces=replaces)
        await self.delete(old)
        return item

    async def versions(self, path: str) -> Sequence[Item]:
        if not self._kept(path):
            raise NotFoundError(f"there is no file {path!r}, and there was none")
        return self._kept(path)

    async def summarize(
        self, folder: str, start: str = "", limit: int = 1000, *, is_deep: bool = False
    ) -> Mapping[str, FolderPage]:
        items = await self.list(folder, start, limit)
        return {folder: FolderPage([Summary.of(item) for item in items], len(items) < limit)}

    async def list_kept(self, folder: str, start: str = "", limit: int = 1000) -> Sequence[Item]:
        present = await self.list(folder, start, limit) if await self.is_folder(folder) else ()
        found, prefix = {item.name + "/" * item.is_folder: item for item in present}, joined(folder, "")
        for name, slash, _ in (
            path[len(prefix) :].partition("/") for path in self._versions if path.startswith(prefix)
        ):
            if (key := name + slash) >= start and (key not in found or found[key].is_vacant):
                found[key] = Item(prefix + name, is_folder=bool(slash))
        return [found[key] for key in sorted(found)[:limit]]

    async def timeline(self, path: str) -> Sequence[FileVersion]:
        return list(self._versions.get(path, ()))

    async def deletion(self, path: str) -> FileVersion | None:
        return next((each for each in self._versions.get(path, [])[:1] if each.is_deletion), None)

    async def add_deletion(self, path: str, only_if: Condition = ANY) -> FileVersion:
        _check_name(path)
        if not only_if.allows(there := self._item_at(path)):
            raise ChangedError(f"something else is at {path} than expected. Nothing was changed")
        if there and not there.is_folder:
            await self.delete(path)
        else:
            self._note_deletion(path)
        return self._versions[path][0]

    def _note_deletion(self, path: str) -> None:
        item = Item(path, False, version=f"{next(self._numbers)}-deleted", written_ms=int(self._clock() * 1000))
        self._versions[path] = [FileVersion(item, is_deletion=True), *self._versions.get(path, ())]

    async def withdraw(self, path: str, versions: Collection[str]) -> Sequence[FileVersion]:
        before = self._versions.get(path, [])
        left = [each for each in before if each.item.version not in versions]
        if left and not left[0].is_deletion:
            self._check(path, ANY, is_folder=False)
            self._there[path] = left[0].item
            self._forget_implied(path)
        elif before and not before[0].is_deletion:
            await self.delete(path)
        self._versions[path] = left
        if not left:
            del self._versions[path]
        return [each for each in before if each.item.version in versions]

    async def room(self) -> Room:
        used = sum(map(len, self._contents.values()))
        return Room(used, self._capacity_bytes - used)


def _check_name(path: str) -> None:
    try:
        check_path(path)
    except ValueError as error:
        raise BadNameError(f"{path[:200]!r} cannot be a name: {error}. Nothing was changed") from None


def _of_folder(facts: Facts) -> Facts:
    return given_facts(decode_facts(folder_facts(facts, is_marked=True)))


async def _pieces(data: bytes) -> AsyncGenerator[bytes]:
    for start in range(0, len(data), MIB):
        yield data[start : start + MIB]
