"""Accepts the content of files from gateways, and reports how much space is left for more.

`NodeTree` delegates its upload methods to `ContentWriter`, which checks the path and then calls `Staging`
(ingest/staging.py). This module also writes the row of an uploaded file. `ralnode.api.Tree` documents the methods.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from typing import NamedTuple

from ralnode.api import (
    ANY,
    NO_FACTS,
    Condition,
    Facts,
    Instant,
    Item,
    Liveness,
    OccupiedError,
    Room,
    Staged,
    joined_etag,
)
from ralnode.engine.pool_view import PoolView
from ralnode.files.ingest.staging import Staging
from ralnode.files.tree.access import NamespaceAccess
from ralnode.files.tree.item_rows import check_condition, checked_facts, complete_facts, item_at, version_of
from ralnode.files.write.transaction import WritePath
from ralnode.files.write.trash import Trash
from ralnode.namespace.model.modes import inherit_mode
from ralnode.namespace.model.rows import Content, Kind, decode_facts
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.write.batch import WriteBatch


class ContentWriter:
    """Implements `room`, `stage`, `forget` and `put` of `ralnode.api.Tree`."""

    def __init__(
        self,
        namespace: NamespaceAccess,
        staging: Staging,
        writes: WritePath,
        trash: Trash,
        engine: PoolView,
        now: Callable[[], Instant],
    ) -> None:
        self._namespace = namespace
        self._staging = staging
        self._writes = writes
        self._trash = trash
        self._engine = engine
        self._now = now

    async def room(self) -> Room:
        """Return the size of the pool's files, and how much more content fits if old trash is evicted."""
        used_bytes = sum(entry.size_bytes for entry in self._engine.files.entries.values())
        status = self._engine.status(self._now())
        # a single node keeps only one replica
        live = [node for node in status.nodes if node.liveness is Liveness.ALIVE]
        reclaimable_bytes = await self._trash.reclaimable_bytes()
        if len(live) == 1:
            return Room(used_bytes, live[0].free_bytes + reclaimable_bytes)
        copies = min(self._writes.destinations.default_copies, len(live))
        return Room(used_bytes, status.storable_bytes + reclaimable_bytes // max(1, copies))

    def syncing(self, path: str) -> AbstractAsyncContextManager[None]:
        """Apply `sync` to a copy or a move; see `WritePath.syncing`."""
        return self._writes.syncing(path)

    async def stage(
        self,
        source: AsyncIterator[bytes],
        path: str,
        size_bytes: int | None,
        earlier_bytes: int,
        *,
        is_part: bool,
        upload_id: str,
    ) -> Staged:
        await self._namespace.check_write(path)
        return await self._staging.stage(source, path, size_bytes, earlier_bytes, is_part=is_part, upload_id=upload_id)

    def was_discarded(self, staged: Staged) -> bool:
        return self._staging.was_discarded(staged)

    async def forget(self, staged: Staged) -> None:
        await self._staging.forget(staged)

    async def put(self, path: str, parts: Sequence[Staged], facts: Facts = NO_FACTS, only_if: Condition = ANY) -> Item:
        await self._namespace.check_write(path)
        facts = complete_facts(self._now(), facts, parts[0].md5 if len(parts) == 1 else joined_etag(parts))
        new = _NewFile(path, facts, checked_facts(facts), only_if)
        try:
            return await self._staging.put(path, parts, new.write)
        except OccupiedError:
            if not await self._namespace.expander.expand_above(
                path
            ):  # a folder that was added by its CID must be expanded before it takes files
                raise
            return await self._staging.put(path, parts, new.write)


class _NewFile(NamedTuple):
    """The path, facts and precondition of a file that is about to be written."""

    path: str
    facts: Facts
    encoded_facts: bytes
    only_if: Condition

    def write(self, content: Content, batch: WriteBatch) -> Item:
        """Write the file's row and return its item. Raise BadNameError, ChangedError or OccupiedError before changing
        anything.
        """
        path = self.path
        batch.check_name(path)
        if self.only_if != ANY:
            check_condition(item_at(ReadTransaction(batch.table), path), path, self.only_if)
        facts, data = self.facts, self.encoded_facts
        if facts.mode is None and (before := batch.table.shown_at(path)) and before.content.kind is Kind.FILE:
            data = inherit_mode(data, before)
        if facts.mode is not None or data != self.encoded_facts:
            facts = decode_facts(data)
        row = batch.put(path, content, data, is_separate=True, is_new=True)
        return Item(path, False, content.size_bytes, facts, content.root, version_of(row), written_ms=batch.clock)
