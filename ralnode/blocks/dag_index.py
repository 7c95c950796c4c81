"""Finds out which blocks a content consists of, by walking its interior nodes in the local store.

The engine's listings (inventory.py), the write path and the answers to peers use `DagIndex`. It walks with
`ralnode.dag.walk`, decodes in threads, and caches recent results. It never changes the store, and never
asks a peer.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from contextlib import aclosing, suppress
from functools import partial
from itertools import pairwise
from typing import Final, TypeAlias
from weakref import WeakValueDictionary

import numpy as np
from cachetools import LRUCache

from ralnode.api import Block, NotFoundError, Root, Source, Storage
from ralnode.api.limits import BLOCK_BYTES_MAX, KIB, MIB
from ralnode.blocks.block_listing import NO_STATES, all_held, in_thread_if_many, list_files, states_of
from ralnode.blocks.read_groups import read_in_groups
from ralnode.dag import cid as cids
from ralnode.dag.drive import drive
from ralnode.dag.errors import DagError
from ralnode.dag.flat import flat_leaves
from ralnode.dag.keys import LeafKeys
from ralnode.dag.walk import Bounds, Dag, enumerate_dag, run
from ralnode.engine.blockmap.block_lists import Leaves
from ralnode.engine.blockmap.block_rows import States
from ralnode.engine.events import Listed

CACHE_BYTES: Final = 32 * MIB
"""The size of the cache, enough to list about 800 GiB in 1 MiB leaves. A larger DAG is kept only while it is in use."""

UNTRUSTED_REVISITS_MAX: Final = 1 << 15
"""The most repeated visits to interior nodes in the walk of an untrusted DAG. This allows 0.7 TiB of zeros in Kubo's
nodes of 22 MiB, and takes about ten seconds.
"""

_PORTION_FILES: Final = 1000
_PORTION_LEAVES: Final = 50_000
"""The most leaves in one portion of files. The root blocks of such a portion take 2.5 MB."""

_Plain: TypeAlias = dict[Root, tuple[list[bytes], int, int]]
"""The files that `flat_leaves` could read from their root alone: their leaf keys, their chunk size, and the total size
of their leaves.
"""
IDLE_SECONDS: Final = 60.0
"""The time for which a DAG larger than the whole cache stays after its last use. The list of 10 TB in 1 MiB leaves
takes 400 MiB.
"""


def _memory_bytes(dag: Dag) -> int:
    return dag.leaves.memory_bytes + dag.interior.memory_bytes + 512


class DagIndex:
    """Lists the blocks of the DAGs in one store."""

    def __init__(self, storage: Storage, cache_bytes: int = CACHE_BYTES) -> None:
        self._storage = storage
        self._cache = LRUCache[Root, Dag](cache_bytes, lambda dag: min(_memory_bytes(dag), cache_bytes))
        """A larger DAG counts as the whole cache and stays, so that a reader that asks group by group walks it once."""
        self._idle_timer: asyncio.TimerHandle | None = None
        self._locks: WeakValueDictionary[Root, asyncio.Lock] = WeakValueDictionary()
        """A lock for each root that is in use, so that two tasks do not walk the same DAG at once."""

    async def leaf_keys(self, source: Source) -> LeafKeys:
        """Return the leaves of a content. Raise NotFoundError as `dag` does."""
        return (await self.dag(source)).leaves

    async def dag(self, source: Source) -> Dag:
        """Return all blocks of a content, from the cache if possible. Raise NotFoundError if interior nodes are
        missing, or do not match the counts in `source`.
        """
        async with self._locks.setdefault(source.root, asyncio.Lock()):
            dag = self._cache.get(source.root)
            if dag is None:
                dag = await self._walk(source.root, bounds_of(source))
                self._cache[source.root] = dag
            if _memory_bytes(dag) > self._cache.maxsize:
                if self._idle_timer is not None:
                    self._idle_timer.cancel()
                self._idle_timer = asyncio.get_running_loop().call_later(IDLE_SECONDS, self.forget, source.root)
            return dag

    async def has_interior(self, source: Source) -> bool:
        """Tell whether all interior nodes of a content are in the store."""
        try:
            dag = await self.dag(source)
        except NotFoundError:
            return False
        return await all_held(self._storage, dag.interior)

    async def with_interior(self, sources: Sequence[Source]) -> set[Root]:
        """Return the roots of the contents whose interior nodes are all in the store. A root that is the only interior
        node is looked up but not read.
        """
        flat = [each.root for each in sources if each.interior_count == 1 and cids.is_hash(each.root)]
        states = await states_of(self._storage, [cids.to_key(root) for root in flat])
        found, looked_up = {root for root, state in zip(flat, states.tolist(), strict=True) if state}, set(flat)
        return found | {each.root for each in sources if each.root not in looked_up and await self.has_interior(each)}

    async def list_blocks(self, sources: Sequence[Source]) -> list[Listed]:
        """Return the block lists of these contents, in any order, with the state of each leaf in the store. Pass one
        group from `portions`.

        A content has no `leaves` while interior nodes are missing, since its leaves cannot be determined then.
        """
        larger = [source for source in sources if source.interior_count]
        flat = [each for each in larger if each.interior_count == 1 and cids.is_hash(each.root)]
        blocks = await self._storage.get_many([cids.to_key(source.root) for source in flat]) if flat else []
        link_count = sum(source.leaf_count for source in flat)
        plain, dags = await in_thread_if_many(link_count, partial(_read_roots, flat, blocks))
        done = {*plain, *dags}
        absent = {source.root for source, block in zip(flat, blocks, strict=True) if block is None}
        for source in larger:
            if source.root not in done and source.root not in absent and await self.has_interior(source):
                dags[source.root] = await self.dag(source)
        states = await states_of(self._storage, [key for keys, _, _ in plain.values() for key in keys])
        unlisted = [each.root for each in larger if each.root not in dags and each.root not in plain]
        return [
            *await self._list_single([source for source in sources if not source.interior_count]),
            *await in_thread_if_many(link_count, partial(_list_plain, plain, states)),
            *await list_files(self._storage, list(dags.items())),
            *(Listed(root, None, NO_STATES) for root in unlisted),
        ]

    async def _list_single(self, sources: Sequence[Source]) -> list[Listed]:
        keys = [cids.to_key(source.root) for source in sources]
        states = await states_of(self._storage, keys)
        short = cids.short_keys(keys)
        sizes = np.array([max(1, min(source.leaf_bytes, BLOCK_BYTES_MAX)) for source in sources], np.uint32)
        return [
            Listed(source.root, Leaves(short[at : at + 1], sizes[at : at + 1]), states[at : at + 1])
            for at, source in enumerate(sources)
        ]

    async def walk(self, root: Root, *, strict: bool = False, bounds: Bounds = Bounds()) -> Dag:  # noqa: B008 - immutable
        """List the blocks of a DAG in the store, without using the cache.

        For a DAG made elsewhere, `strict` inspects every dag-pb block, and `bounds` keeps the list from exhausting
        memory. Raise MissingBlockError if a block is missing, and DagError if the DAG is malformed.
        """
        return await drive(enumerate_dag(root, bounds, strict=strict), self._storage.get_many)

    def forget(self, root: Root) -> None:
        """Drop a DAG from the cache, because its content is gone or its blocks have changed."""
        self._cache.pop(root, None)

    async def interior(self, source: Source) -> AsyncIterator[Sequence[Block]]:
        """Yield all interior nodes in batches, depth first and each once. Raise NotFoundError if one is not in the
        store.
        """
        keys = (await self.dag(source)).interior
        async with aclosing(read_in_groups(self._storage, keys, range(len(keys)), _no_size)) as read:
            async for group in read:
                if any(data is None for _, data in group):
                    raise NotFoundError(f"an interior node of {cids.to_text(source.root)} is no longer here")
                yield [Block(key, data) for key, data in group if data is not None]

    async def _walk(self, root: Root, bounds: Bounds) -> Dag:
        try:
            dag = await drive(enumerate_dag(root, bounds), self._storage.get_many)
        except DagError as error:
            raise NotFoundError(f"the interior nodes of {cids.to_text(root)} are not all here: {error}") from error
        found = len(dag.leaves), len(dag.interior)
        if found != (bounds.leaf_count, bounds.interior_count):
            raise NotFoundError(
                f"the interior nodes of {cids.to_text(root)} are not all here: they lead to {found[0]} leaves and "
                f"{found[1]} interior nodes, its record says {bounds.leaf_count} and {bounds.interior_count}"
            )
        return dag


def portions(sources: Iterable[Source]) -> Iterator[list[Source]]:
    """Divide contents into groups that are small enough to list without blocking the event loop or taking much
    memory.
    """
    portion, leaf_count = list[Source](), 0
    for source in sources:
        if portion and (len(portion) == _PORTION_FILES or leaf_count + source.leaf_count > _PORTION_LEAVES):
            yield portion
            portion, leaf_count = [], 0
        portion.append(source)
        leaf_count += source.leaf_count
    if portion:
        yield portion


def _read_roots(sources: Sequence[Source], blocks: Sequence[bytes | None]) -> tuple[_Plain, dict[Root, Dag]]:
    """List contents from their root blocks alone. Leave out those that need more blocks, or do not match the counts in
    their `Source`.
    """
    plain: _Plain = {}
    dags = {}
    for source, block in zip(sources, blocks, strict=True):
        key = cids.to_key(source.root)
        if block is None:
            continue
        if cids.codec_of(key) == cids.DAG_PB and (found := flat_leaves(block, source.leaf_count, source.leaf_bytes)):
            plain[source.root] = (*found, source.leaf_bytes)
            continue
        with suppress(KeyError, DagError):
            dag = run(enumerate_dag(source.root, bounds_of(source)), {key: block}.__getitem__)
            if (len(dag.leaves), len(dag.interior)) == (source.leaf_count, 1):
                dags[source.root] = dag
    return plain, dags


def _list_plain(files: _Plain, states: States) -> list[Listed]:
    """Build the block lists of many flat files at once, with each file's leaves sorted and distinct."""
    if not files:
        return []
    lists, chunks, totals = zip(*files.values(), strict=True)
    counts, chunk_bytes = np.array([len(keys) for keys in lists]), np.array(chunks)
    # Bytes 4 to 12 of such a CID are its short key, as in `cid.short_key`.
    keys = np.frombuffer(b"".join([key[4:12] for each in lists for key in each]), ">u8").astype(np.uint64)
    owners, sizes = np.repeat(np.arange(len(counts)), counts), np.repeat(chunk_bytes, counts).astype(np.uint32)
    sizes[counts.cumsum() - 1] = np.array(totals) - (counts - 1) * chunk_bytes
    order = np.lexsort((keys, owners))
    order = order[np.append(True, (np.diff(keys[order]) != 0) | (np.diff(owners) != 0))]
    keys, sizes, states, ends = keys[order], sizes[order], states[order], np.bincount(owners[order]).cumsum().tolist()
    interior = cids.short_keys(files)
    return [
        Listed(root, Leaves(keys[start:end], sizes[start:end]), states[start:end], interior[at : at + 1])
        for at, (root, (start, end)) in enumerate(zip(files, pairwise([0, *ends]), strict=True))
    ]


def untrusted_bounds(capacity_bytes: int) -> Bounds:
    """Return the limits for walking an untrusted DAG, in which a few blocks with repeated links could expand to any
    number of leaves.

    The limits allow enough blocks of 128 KiB to fill the capacity, and a million more.
    """
    count = (1 << 20) + capacity_bytes // (128 * KIB)
    return Bounds(count, count, revisit_count=UNTRUSTED_REVISITS_MAX)


def bounds_of(source: Source) -> Bounds:
    """Return the block counts that a walk of this content must arrive at."""
    is_single = source.interior_count == 0 and source.leaf_count == 1
    return Bounds(source.leaf_count, source.interior_count, source.leaf_bytes if is_single else None)


def _no_size(_index: int) -> None:
    """Report the size of an interior node as unknown, so that `read_in_groups` reads few at a time."""
