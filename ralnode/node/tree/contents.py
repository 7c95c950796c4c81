"""`ContentWriter`: the part of the tree that takes in the content of files."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from ralnode.api import (
    ANY,
    NO_FACTS,
    Block,
    Condition,
    Facts,
    Instant,
    Item,
    Liveness,
    OccupiedError,
    Room,
    Staged,
    StorageError,
    StorageFullError,
    joined_etag,
)
from ralnode.core.engine import Engine
from ralnode.names.looking import ReadTransaction
from ralnode.names.rows import Content, Kind
from ralnode.names.writing import WriteBatch
from ralnode.node.add.publishing import Publisher, content_of
from ralnode.node.add.small import SmallFiles
from ralnode.node.add.staging import Staging
from ralnode.node.tree.item_rows import (
    check_condition,
    checked_facts,
    complete_facts,
    item_at,
    version_of,
)
from ralnode.node.tree.tree import Tree, check_not_hidden


class ContentWriter:
    """Implements `room`, `stage`, `forget` and `put` of `ralnode.api.Tree`."""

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

    async def room(self) -> Room:
        used_bytes = sum(entry.size_bytes for entry in self._engine.files.entries.values())
        status = self._engine.status(self._now())
        live = [node for node in status.nodes if node.liveness is Liveness.ALIVE]  # alone it keeps one copy
        return Room(used_bytes, live[0].free_bytes if len(live) == 1 else status.storable_bytes)

    async def stage(self, source: AsyncIterator[bytes], *, is_part: bool = False) -> Staged:
        return await self._staging.stage(source, self._tree.options_at("")[0], is_part=is_part)

    async def forget(self, staged: Staged) -> None:
        await self._staging.forget(staged)

    async def put(self, path: str, parts: Sequence[Staged], facts: Facts = NO_FACTS, only_if: Condition = ANY) -> Item:
        self._tree.check_clock()
        check_not_hidden(path)
        facts = complete_facts(self._now(), facts, parts[0].md5 if len(parts) == 1 else joined_etag(parts))
        new = _NewFile(path, facts, checked_facts(facts), only_if, *self._tree.options_at(path))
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
            check_condition(item_at(ReadTransaction(writing.table), path), path, self.only_if)
        row = writing.put(path, content, self.encoded_facts, is_separate=True)
        return Item(path, False, content.size_bytes, self.facts, content.root, version_of(row))
