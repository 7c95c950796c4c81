"""`Items`: files and folders as gateways such as S3 and WebDAV read and write them. Every change is one transaction on the table of names."""

from __future__ import annotations

import base64
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from contextlib import aclosing, suppress
from dataclasses import replace
from functools import partial
from typing import Final, NamedTuple

from ralnode.api import (
    ANY,
    NO_FACTS,
    Block,
    ChangedError,
    Condition,
    Facts,
    Instant,
    Item,
    Liveness,
    NotEmptyError,
    NotFoundError,
    OccupiedError,
    RefusedError,
    Room,
    Root,
    Staged,
    StorageError,
    StorageFullError,
    UsageError,
    joined_etag,
)
from ralnode.api.limits import MIB
from ralnode.core.engine import Engine
from ralnode.core.files import HIDDEN
from ralnode.names.looking import DirEntry, ReadTransaction
from ralnode.names.rows import Content, Id, Kind, Row, clamp_time, decode_facts, encode_facts, joined
from ralnode.names.writing import WriteBatch
from ralnode.node.add.publishing import Publisher, content_of
from ralnode.node.add.small import SmallFiles
from ralnode.node.add.staging import Staging
from ralnode.node.tree.tree import Tree, check_not_hidden

_FOLDER: Final = Content(Kind.FOLDER)
_KNOWN_MAX: Final = 4096
"""Answers of `stat` that are remembered until any name changes: about 3 MiB, more with long names and facts."""
_KNOWN_META_MAX: Final = 8
"""Pairs of a file that is remembered. A program may give it hundreds, which take 34 KB."""


class Items:
    """Implements `ralnode.api.Tree`. Links, which only `ralnode add` makes, are not shown."""

    def __init__(
        self,
        tree: Tree,
        staging: Staging,
        small: SmallFiles,
        publisher: Publisher,
        engine: Engine,
        now: Callable[[], Instant],
    ) -> None:
        self._tree = tree
        self._staging = staging
        self._small = small
        self._publisher = publisher
        self._engine = engine
        self._now = now
        self._known: dict[str, Item] = {}
        self._known_at = 0

    # --- questions --------------------------------------------------------------------------------------------------

    async def stat(self, path: str, version: str = "") -> Item:
        if version:
            found = next((item for item in await self.versions(path) if item.version == version), None)
        else:
            found = await self._present(path)
            if found is None:  # it may be in a folder that came by its CID
                await self._tree.opening.above(path, must_exist=True)
                found = await self._present(path)
        if found is None:
            raise NotFoundError(f"there is no file or folder {path[:200]!r}")
        return found

    async def _present(self, path: str) -> Item | None:
        """Programs ask for the same file again and again: before they read it, and for each range."""
        if self._known_at != self._tree.change_count or len(self._known) >= _KNOWN_MAX:
            self._known, self._known_at = {}, self._tree.change_count
        known = self._known  # after a change it is another one, which this answer must not get into
        found = known.get(path) or await self._tree.look(partial(_item_at, path=path))
        if found is not None and len(found.facts.meta) <= _KNOWN_META_MAX:
            known[path] = found
        return found

    async def is_folder(self, path: str) -> bool:
        if (entry := self._engine.files.entries.get(path)) is not None:
            return entry.is_folder
        try:
            return (await self.stat(path)).is_folder
        except NotFoundError:
            return False

    async def list(self, folder: str, start: str = "", limit: int = 1000) -> Sequence[Item]:
        if not (await self.stat(folder)).is_folder:
            raise OccupiedError(f"{folder} is a file, no folder")
        await self._tree.opening.above(joined(folder, "-"))
        return await self._tree.look(partial(_page, folder=folder, start=start, limit=limit))

    async def versions(self, path: str) -> Sequence[Item]:
        rows = await self._tree.look(partial(ReadTransaction.versions_at, path=path))
        if not rows or path.startswith(HIDDEN):
            raise NotFoundError(f"there is no file {path[:200]!r}, and no old version of one")
        return [_item(path, row) for row in rows]

    async def room(self) -> Room:
        used_bytes = sum(entry.size_bytes for entry in self._engine.files.entries.values())
        status = self._engine.status(self._now())
        live = [node for node in status.nodes if node.liveness is Liveness.ALIVE]  # alone it keeps one copy
        return Room(used_bytes, live[0].free_bytes if len(live) == 1 else status.storable_bytes)

    async def open(self, file: Item, start: int = 0, end: int | None = None) -> AsyncGenerator[bytes, None]:
        end = file.size_bytes if end is None else min(end, file.size_bytes)
        pieces = _cut(self._tree.reader.content(file.cid, start, end - start)) if start < end else _nothing()
        first = await anext(pieces, b"")  # so that the caller hears of an error before it has answered
        return _all(first, pieces)

    # --- content ----------------------------------------------------------------------------------------------------

    async def stage(self, source: AsyncIterator[bytes], *, is_part: bool = False) -> Staged:
        return await self._staging.stage(source, self._tree.options_at("")[0], is_part=is_part)

    async def forget(self, staged: Staged) -> None:
        await self._staging.forget(staged)

    async def put(self, path: str, parts: Sequence[Staged], facts: Facts = NO_FACTS, only_if: Condition = ANY) -> Item:
        self._tree.check_clock()
        check_not_hidden(path)
        facts = self._completed(facts, parts[0].md5 if len(parts) == 1 else joined_etag(parts))
        new = _NewFile(path, facts, _encode(facts), only_if, *self._tree.options_at(path))
        try:
            return await self._put(new, parts)
        except OccupiedError:
            if not await self._tree.opening.above(path):  # a folder that came by its CID takes no files before that
                raise
            return await self._put(new, parts)

    async def _put(self, new: _NewFile, parts: Sequence[Staged]) -> Item:
        if len(parts) == 1 and parts[0].content is not None:
            root, size = parts[0].cid, parts[0].size_bytes
            name = partial(new.write, Content(Kind.FILE, root, size, dag_bytes=size, leaf_count=1, leaf_bytes=size))
            with suppress(StorageFullError):  # below, room is made for it
                return await self._small.put(Block(root, parts[0].content), name)
        aligned = await self._staging.aligned(parts, new.copies)
        try:
            built, dag = await self._staging.join(aligned)
            item = await self._publisher.name(new.path, [(built.cid, dag)], partial(new.write, content_of(built, dag)))
        except Exception:  # not when cancelled: then it may still get its name
            for part in set(aligned).difference(parts):
                await self._staging.forget(part)
            raise
        for part in aligned:
            self._staging.named(part)
        with suppress(StorageError):  # the file is there; these would go after a day
            for part in set(parts).difference(aligned):
                await self._staging.forget(part)
        return item

    # --- names alone ------------------------------------------------------------------------------------------------

    async def set_facts(self, path: str, facts: Facts) -> Item:
        item = await self.stat(path)
        data = _encode(self._completed(Facts(facts.mtime_ms) if item.is_folder else facts))

        def work(writing: WriteBatch) -> Item:
            before, row = _there(writing, path), writing.table.shown_at(path)
            if before.is_folder != item.is_folder:
                raise ChangedError(f"{path} has been replaced meanwhile. Nothing was changed")
            etag = facts.etag or before.facts.etag
            changed = data if item.is_folder else encode_facts(replace(decode_facts(data), etag=etag))
            writing.put(path, row.content if row is not None else _FOLDER, changed)
            return _there(writing, path)

        return await self._tree.change(work)

    async def make_folder(self, path: str) -> Item:
        await self._tree.prepare(path)
        data = _encode(self._completed(NO_FACTS))

        def work(writing: WriteBatch) -> Item:
            writing.check_name(path)
            there = _item_at(ReadTransaction(writing.table), path)
            if there is None:
                writing.put(path, _FOLDER, data)
            elif not there.is_folder:
                raise OccupiedError(f"{path} is a file. Nothing was changed")
            elif writing.table.shown_at(path) is None:
                writing.put(path, _FOLDER, data)
            return _there(writing, path)

        return await self._tree.change(work)

    async def delete(self, path: str, only_if: Condition = ANY, *, with_content: bool = True) -> None:
        await self.stat(path)

        def work(writing: WriteBatch) -> None:
            _check(_there(writing, path), path, only_if)
            row = writing.table.shown_at(path)
            if not with_content and (
                writing.table.has_below(path) or (row is not None and row.content.kind is Kind.DAG)
            ):
                raise NotEmptyError(f"{path} is not empty. Nothing was changed")
            writing.delete(path)

        await self._tree.remove(work)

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
        await self._tree.prepare(new)
        data = None if facts is None else _encode(self._completed(facts, source.facts.etag))

        def work(writing: WriteBatch) -> tuple[Item, Root]:
            _make_free(writing, new, only_if, is_folder=source.is_folder, replaces=replaces)
            if source.is_folder:
                _copy_folder(writing, source.path, new, is_deep=is_deep)
                return _there(writing, new), b""
            row = next(
                (
                    row
                    for row in ReadTransaction(writing.table).versions_at(source.path)
                    if _version(row.id) == source.version
                ),
                None,
            )
            if row is None:
                raise NotFoundError(f"this version of {source.path} is not kept any more. Nothing was changed")
            writing.put(new, row.content, row.facts if data is None else data)
            is_there = writing.table.shown_at(source.path) == row
            return _there(writing, new), b"" if is_there else row.content.root

        item, old = await self._tree.change(work)
        if old:
            await self._tree.copies.confirm([old])
        return item

    async def move(self, old: str, new: str, only_if: Condition = ANY, *, replaces: bool = False) -> Item:
        source = await self.stat(old)
        await self._tree.prepare(new)

        def work(writing: WriteBatch) -> Item:
            _make_free(writing, new, only_if, is_folder=source.is_folder, replaces=replaces)
            writing.move(old, new)
            return _there(writing, new)

        return await self._tree.change(work)

    def _completed(self, facts: Facts, etag: str = "") -> Facts:
        """Always with a time."""
        return replace(facts, mtime_ms=clamp_time(facts.mtime_ms or self._now().unix_ms), etag=facts.etag or etag)


def _encode(facts: Facts) -> bytes:
    """Raises UsageError."""
    try:
        return encode_facts(facts)
    except ValueError as error:
        raise UsageError(f"{error}. Nothing was changed") from None


# --- within a transaction ---------------------------------------------------------------------------------------------


class _NewFile(NamedTuple):
    """All but its content. `copies` and `priority` count if it is the first file of its entry."""

    path: str
    facts: Facts
    encoded_facts: bytes
    only_if: Condition
    copies: int
    priority: int

    def write(self, content: Content, writing: WriteBatch) -> Item:
        """Raises BadNameError, ChangedError and OccupiedError before it changes anything."""
        path = self.path
        if self.only_if != ANY:
            writing.check_name(path)
            _check(_item_at(ReadTransaction(writing.table), path), path, self.only_if)
        row = writing.put(path, content, self.encoded_facts, is_separate=True)
        return Item(path, False, content.size_bytes, self.facts, content.root, _version(row))


def _there(writing: WriteBatch, path: str) -> Item:
    """Raises NotFoundError."""
    found = _item_at(ReadTransaction(writing.table), path)
    if found is None:
        raise NotFoundError(f"there is no file or folder {path[:200]!r} any more. Nothing was changed")
    return found


def _check(there: Item | None, path: str, only_if: Condition) -> None:
    if not only_if.allows(there):
        raise ChangedError(f"something else is at {path} than expected. Nothing was changed")


def _make_free(writing: WriteBatch, path: str, only_if: Condition, *, is_folder: bool, replaces: bool) -> None:
    """For what is copied or moved there: a file replaces a file, and nothing else is replaced unless that is wanted."""
    writing.check_name(path)
    there = _item_at(ReadTransaction(writing.table), path)
    _check(there, path, only_if)
    if there is not None and (there.is_folder or is_folder):
        if not replaces:
            raise OccupiedError(f"{path} is there already. Nothing was changed")
        writing.delete(path)


def _copy_folder(writing: WriteBatch, old: str, new: str, *, is_deep: bool) -> None:
    if new == old or new.startswith(old + "/"):
        raise RefusedError(f"{old} cannot be copied into itself. Nothing was changed")
    _there(writing, old)
    top, below = writing.table.shown_at(old), writing.seen_below(old) if is_deep else []
    is_whole = top is not None and (is_deep or top.content.kind is Kind.FOLDER)
    writing.put(new, top.content if top is not None and is_whole else _FOLDER, top.facts if top is not None else b"")
    for path, row in below:
        writing.put(new + path[len(old) :], row.content, row.facts)


# --- how rows look to programs ----------------------------------------------------------------------------------------


def _item_at(looking: ReadTransaction, path: str) -> Item | None:
    seen = None if path.startswith(HIDDEN) else looking.stat(path)
    return _shown(seen) if seen is not None else None


def _page(looking: ReadTransaction, folder: str, start: str, limit: int) -> Sequence[Item]:
    found: list[Item] = []
    while len(found) < limit:
        page = looking.page(folder, start, limit)
        found += [item for seen in page if (item := _shown(seen)) is not None]
        if len(page) < limit:
            break
        start = page[-1].name + ("0" if page[-1].is_folder else "\x01")  # "0" comes after "/"
    return found[:limit]


def _shown(seen: DirEntry) -> Item | None:
    """None: a link."""
    if seen.row is not None and seen.row.content.kind is Kind.LINK:
        return None
    return _item(seen.path, seen.row)


def _item(path: str, row: Row | None) -> Item:
    if row is None:
        return Item(path, is_folder=True)
    facts = decode_facts(row.facts)
    if row.content.kind is not Kind.FILE:
        return Item(path, is_folder=True, facts=Facts(facts.mtime_ms))
    if not (facts.mtime_ms and facts.etag):
        facts = replace(
            facts, mtime_ms=facts.mtime_ms or row.born, etag=facts.etag or f"{row.content.root[-16:].hex()}-0"
        )
    return Item(path, False, row.content.size_bytes, facts, row.content.root, _version(row.id))


def _version(row: Id) -> str:
    return f"{base64.urlsafe_b64encode(row.writer).decode()}-{row.number}"


# --- pieces -----------------------------------------------------------------------------------------------------------


async def _nothing() -> AsyncGenerator[bytes, None]:
    return
    yield b""


async def _cut(contents: AsyncGenerator[bytes, None]) -> AsyncGenerator[bytes, None]:
    async with aclosing(contents):
        async for content in contents:
            for start in range(0, len(content), MIB):
                yield content[start : start + MIB]


async def _all(first: bytes, pieces: AsyncGenerator[bytes, None]) -> AsyncGenerator[bytes, None]:
    async with aclosing(pieces):
        if first:
            yield first
        async for piece in pieces:
            yield piece
