"""Hashes small files and builds the DAGs of larger ones, for the gateways and the mount. Both use the default profile.

An add may use any profile and needs no MD5 sum, so it hashes its files in batches instead (localfs/hashing.py).
"""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Iterable
from typing import Final, NamedTuple

from ralnode.api import Block, BlockKey
from ralnode.dag._checksums import make_leaves
from ralnode.dag.build import Built, FileBuilder, Leaf
from ralnode.dag.profile import V1_2025
from ralnode.dag.walk import Dag

_QUICK_BYTES: Final = 65_536
"""Content up to this size is hashed on the event loop, without a thread."""


class HashedFile(NamedTuple):
    """The only block of a small file, and the MD5 sum that S3 shows as its ETag."""

    block: Block
    md5: str


async def hash_small_file(content: bytes) -> HashedFile:
    """Hash a file of at most one chunk, in a thread if it would hold up the event loop."""
    if len(content) <= _QUICK_BYTES:
        return _hash(content)
    return await asyncio.to_thread(_hash, content)


def _hash(content: bytes) -> HashedFile:
    ((_, block),) = make_leaves(V1_2025, [content])
    md5 = hashlib.md5(content, usedforsecurity=False).hexdigest()
    return HashedFile(block, md5)


def single_leaf_dag(key: BlockKey, size_bytes: int) -> Dag:
    """Return the DAG of a file that consists of one raw block."""
    dag = Dag(content_bytes=size_bytes)
    dag.leaves.append(key, size_bytes)
    return dag


def build_tree(leaves: Iterable[Leaf]) -> tuple[Built, list[Block]]:
    """Build the DAG above these leaves, and return its root and its distinct interior nodes. This blocks."""
    builder = FileBuilder(V1_2025)
    full_nodes: dict[BlockKey, Block] = {}  # a sparse file repeats one node many times
    for leaf in leaves:
        for block in builder.add(leaf):
            full_nodes[block.key] = block
    built, last_nodes = builder.finish()
    return built, [*full_nodes.values(), *last_nodes]
