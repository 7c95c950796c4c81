"""Ends a write: a commit turns its staged blocks into replicas and writes its rows, and an abort turns the blocks into
cache.

Write transactions, spills and synchronous commits call `Committer`. Both operations run under the `GcGuard`, so that
garbage collection cannot remove a block between its becoming a replica and its getting a row.

`UncommittedBlocks` keeps the abort of one write from discarding a block that another open write has also stored. Each
`WriteTransaction` adds its blocks there before it stores them, and removes them when it ends.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from functools import partial
from typing import Final, TypeAlias, TypeVar

import numpy as np

from ralnode.api import BlockKey, Held, Keys, Root, Storage, UnavailableError
from ralnode.blocks.block_listing import all_keys, count_blocks, in_thread_if_many, keep_all, list_files
from ralnode.blocks.gc_guard import GcGuard
from ralnode.blocks.replica_counts import ReplicaCounter
from ralnode.core.limits import DELETE_BLOCKS_MAX
from ralnode.dag import cid as cids
from ralnode.dag.build import Built
from ralnode.dag.keys import KeyList
from ralnode.dag.walk import Dag
from ralnode.engine.blockmap.block_rows import ABSENT
from ralnode.engine.blockmap.key_sets import NO_KEYS, Flags, distinct
from ralnode.engine.events import Listed
from ralnode.engine.pool_view import PoolView
from ralnode.namespace.model.authors import sign
from ralnode.namespace.model.rows import Content, Kind
from ralnode.namespace.service.database import NamespaceDb
from ralnode.namespace.write.batch import WriteBatch
from ralnode.util.acting_user import acting_user

T = TypeVar("T")
Dags: TypeAlias = Sequence[tuple[Root, Dag]]
_SLOTS: Final = 2**20
"""The number of counters in `UncommittedBlocks`, which take 4 MiB. Blocks that share a counter all count as needed
while one of them is.

If a write is aborted while others have 100 GiB open, a tenth of its blocks therefore stays staged for a day.
"""


class UncommittedBlocks:
    """A counting filter over short keys. It may report an unneeded block as needed, but never the reverse."""

    def __init__(self) -> None:
        self._counts = np.zeros(_SLOTS, np.uint32)

    def add(self, keys: Keys) -> None:
        """Count blocks as needed. Call it before they are stored."""
        np.add.at(self._counts, keys % _SLOTS, 1)

    def remove(self, keys: Keys) -> None:
        """Undo `add` for these blocks."""
        np.subtract.at(self._counts, keys % _SLOTS, 1)

    def remove_all(self, other: UncommittedBlocks) -> None:
        """Undo `add` for all blocks that another filter has counted too."""
        self._counts -= other._counts

    def are_needed(self, keys: Keys) -> Flags:
        """Tell for each block whether an open transaction may need it."""
        needed: Flags = self._counts[keys % _SLOTS] > 0
        return needed


class Committer:
    """Commits and discards the staged blocks of one node."""

    def __init__(
        self, storage: Storage, guard: GcGuard, namespace_db: NamespaceDb, engine: PoolView, copies: ReplicaCounter
    ) -> None:
        self.uncommitted = UncommittedBlocks()
        self._storage = storage
        self._guard = guard
        self._namespace_db = namespace_db
        self._engine = engine
        self._copies = copies
        self._postponed: Keys = NO_KEYS
        """The discarded blocks that may still be replicas, because not all files were listed at the time."""

    @asynccontextmanager
    async def keeping(self, keys: KeyList) -> AsyncIterator[Keys]:
        """Turn stored blocks into replicas, and protect them until the context exits. Yield the short keys of the
        blocks that are absent or only linked.
        """
        async with self._guard.protecting(await in_thread_if_many(len(keys), partial(_distinct_short_keys, keys))):
            not_kept = await keep_all(self._storage, keys)
            del keys  # up to 18 MiB, which would stay for as long as the caller publishes
            yield not_kept

    async def commit(self, path: str, dags: Dags, change: Callable[[WriteBatch], T], inherited: Keys = NO_KEYS) -> T:
        """Turn the stored blocks of these DAGs into replicas, then apply the change that writes their rows.

        Raise any error of `change`, and UnavailableError if a block is neither here nor on a peer. The `inherited`
        leaves are exempt; see `DraftTransaction.inherit`.
        """
        each = [dag for _, dag in dags]
        async with self.keeping(await in_thread_if_many(count_blocks(each), lambda: all_keys(each))) as not_kept:
            blocks = await list_files(self._storage, dags)
            absent = distinct(await in_thread_if_many(len(blocks), partial(_absent, blocks)))
            absent = absent[~np.isin(absent, inherited)] if len(inherited) else absent
            lacks_interior = (
                len(not_kept) and np.isin(np.concatenate([NO_KEYS, *(b.interior for b in blocks)]), not_kept).any()
            )
            if lacks_interior or (len(absent) and not await self._copies.are_elsewhere(absent)):
                raise UnavailableError(
                    f"blocks of {path} have gone while it was added. Nothing was published. Add it again"
                )
            # The rows come last, so that no crash leaves a file without its blocks. They are written inside `keeping`,
            # because until then the engine knows no use for the blocks and could free them.
            result = await self._namespace_db.change(sign(change, acting_user()), blocks)
        blocks.clear()  # the namespace's thread keeps a reference to its last job until the next one
        return result

    async def discard(self, keys: Keys) -> None:
        """Turn these blocks into cache, except those that a file or an open transaction needs."""
        for start in range(0, len(keys), DELETE_BLOCKS_MAX):
            found = await self._storage.find(distinct(keys[start : start + DELETE_BLOCKS_MAX]))
            if shared := await self._release_unused(found):
                await self._unstage(shared)
                # The file that uses these blocks, such as a spilled part, may have been erased during `_unstage`. The
                # engine skips protected blocks and does not retry, so release them here.
                await self._release_unused(shared)

    async def discard_postponed(self) -> None:
        """Finish the discards that had to leave replicas in place, if all files are listed now."""
        if len(self._postponed) and self._are_files_known():
            keys, self._postponed = self._postponed, NO_KEYS
            await self.discard(keys)

    def _are_files_known(self) -> bool:
        return self._engine.is_listed() and not self._engine.content_set.is_lost

    async def _release_unused(self, keys: Sequence[BlockKey]) -> list[BlockKey]:
        """Release the stored blocks that nothing needs, and return those that only files need."""
        engine, short = self._engine, cids.short_keys(keys)
        unneeded = short[self._guard.free(short) & ~self.uncommitted.are_needed(short)]
        unused = engine.table.unused_among(unneeded)
        if not (are_files_known := self._are_files_known()):  # a file that is not listed yet may use a replica
            self._postponed = distinct(np.concatenate([self._postponed, unused]))
        chosen = set(unused.tolist())
        with self._guard.removing(unused):
            released = [key for key in keys if cids.short_key(key) in chosen]
            await self._storage.release(released, staged_only=not are_files_known)
        shared = set(unneeded.tolist()) - chosen
        return [key for key in keys if cids.short_key(key) in shared]

    async def _unstage(self, keys: Sequence[BlockKey]) -> None:
        """Clear the staged mark of blocks that also belong to files. Otherwise they would outlast those files by a day."""
        async with self._guard.protecting(distinct(cids.short_keys(keys))):
            held = await self._storage.held(keys)
            are_needed = self.uncommitted.are_needed(cids.short_keys(keys))
            free = [(key, how) for key, how, is_needed in zip(keys, held, are_needed, strict=True) if not is_needed]
            await asyncio.gather(
                self._storage.release([key for key, how in free if how is Held.CACHED], staged_only=True),
                self._storage.keep([key for key, how in free if how is Held.COPY]),
            )


def _distinct_short_keys(keys: KeyList) -> Keys:
    return distinct(keys.short_keys())


def _absent(blocks: Sequence[Listed]) -> Keys:
    """Return the leaves that are not in the store."""
    known = [(listed.leaves.keys, listed.held) for listed in blocks if listed.leaves is not None]
    if not known:
        return NO_KEYS
    keys, states = (np.concatenate(column) for column in zip(*known, strict=True))
    absent: Keys = keys[states == ABSENT]
    return absent


def content_of(built: Built, dag: Dag) -> Content:
    """Return the `Content` with which a row of the namespace refers to this DAG."""
    return Content(
        Kind.DAG if dag.is_directory else Kind.FILE, built.cid, dag.content_bytes, built.tsize, len(dag.leaves),
        dag.leaves.total_bytes, len(dag.interior), dag.interior_bytes,
    )  # fmt: skip
