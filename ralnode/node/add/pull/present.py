"""Measures how much of a DAG is in the store already, and so needs no room when it is pulled."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import suppress
from typing import Final

from ralnode.api import BlockKey, Held, Storage
from ralnode.dag import cid as cids
from ralnode.dag.errors import DagError
from ralnode.dag.node import open_node

_NODES_READ: Final = 16
"""At once: 32 MiB at most."""


async def present_bytes(storage: Storage, root: BlockKey, block: bytes) -> int:
    """Return the size of the raw leaves below a root that are here. `block` is the root's, and need not be stored."""
    size_bytes = 0
    async for links in _known(storage, root, block):
        found = await storage.held(list(links))
        size_bytes += sum(size for size, held in zip(links.values(), found, strict=True) if held is not Held.NO)
    return size_bytes


async def _known(storage: Storage, root: BlockKey, block: bytes | None) -> AsyncIterator[dict[BlockKey, int]]:
    """What the root and the nodes below it that are here link to, node by node: blocks, and the sizes of leaves (0 for others)."""
    keys, blocks = [root], list[bytes | None]([block])
    waiting, gone_into = list[BlockKey](), {root}
    while keys:
        for links in await asyncio.to_thread(_links_of, keys, blocks):
            yield links
            below = {key for key in links if cids.codec_of(key) == cids.DAG_PB} - gone_into
            gone_into |= below
            waiting += below
        keys = [waiting.pop() for _ in range(min(len(waiting), _NODES_READ))]
        blocks = await storage.get_many(keys)


def _links_of(keys: Sequence[BlockKey], blocks: Sequence[bytes | None]) -> list[dict[BlockKey, int]]:
    found = []
    for key, block in zip(keys, blocks, strict=True):
        with suppress(DagError):
            links = open_node(key, block).links() if block is not None and cids.codec_of(key) == cids.DAG_PB else []
            found.append({cids.to_key(link.cid): _leaf_bytes(link.cid, link.tsize) for link in links})
    return found


def _leaf_bytes(cid: bytes, size_bytes: int) -> int:
    return size_bytes if cids.codec_of(cid) == cids.RAW else 0
