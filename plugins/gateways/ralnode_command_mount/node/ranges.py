"""Reads ranges of stored content for queries.py.

A mount reads a file in many requests, and most of them lie within a few raw leaves. The node's general reader would fetch and
decode the file's interior nodes again for each. So those nodes are cached here, and only the leaves are fetched.
"""

from __future__ import annotations

import errno
from collections.abc import Sequence
from contextlib import aclosing
from functools import partial
from typing import Final, NamedTuple

import numpy as np
import numpy.typing as npt
from cachetools import LRUCache, TTLCache

from ralnode.api import NotFoundError, RalnodeError, Root, UnavailableError
from ralnode.api.limits import DAG_DEPTH_MAX
from ralnode.blocks.finder import WantedBlocks
from ralnode.core.batcher import Batcher
from ralnode.dag import cid as cids
from ralnode.dag.errors import DagError
from ralnode.dag.node import FsNode, open_node
from ralnode.dag.walk import is_leaf_by_size
from ralnode.internal.extension import NodeAccess
from ralnode.namespace.query.published import has_row_with_content
from ralnode_command_mount.messages import LEAF_BYTES, Read

_NODES_MAX: Final = 64
"""The most cached nodes. A full one covers 1 GiB of a file."""
_NODE_BYTES_MAX: Final = 64 * 1024
"""The largest block that is cached. The pool's own interior nodes are smaller."""
_REMOTE_BYTES_MAX: Final = 32 * LEAF_BYTES
"""The most cached leaves from other machines."""
_REMOTE_SECONDS: Final = 60.0
"""The time after its last read at which such a leaf is dropped, since its file may have been erased."""


class _Interior(NamedTuple):
    node: FsNode
    ends: npt.NDArray[np.int64]
    """The offset at which the content below each link ends."""


class _Run(NamedTuple):
    """The adjacent raw leaves that cover a range."""

    keys: list[bytes]
    sizes: list[int]
    start: int
    """The offset of the range in the first leaf."""


class Ranges:
    """The reads of content of all mounts of a node."""

    def __init__(self, node: NodeAccess) -> None:
        self._node = node
        self._interiors: LRUCache[bytes, _Interior | None] = LRUCache(_NODES_MAX)
        self._batchers: LRUCache[Root, Batcher[bytes, bytes | None]] = LRUCache(_NODES_MAX)
        """For each file that was read lately, the batcher of its whole leaves."""
        self._remote: TTLCache[bytes, bytes] = TTLCache(_REMOTE_BYTES_MAX, _REMOTE_SECONDS, getsizeof=len)
        """The leaves that were fetched from a peer for a part of their bytes. A block can only be verified whole."""

    async def answer(self, request: Read) -> list[bytes]:
        """Return what a request asks for, as its purpose demands."""
        root = request.root
        try:
            return await self.read(root, request.offset, request.size_bytes, unless_local=request.purpose == "check")
        except NotFoundError, UnavailableError:
            if request.purpose != "build" or await self._node.namespace.read(
                lambda txn: has_row_with_content(txn.table, root)
            ):
                raise
            raise OSError(errno.ESTALE, "the version that was open has been erased") from None

    async def read(self, root: Root, offset: int, size_bytes: int, *, unless_local: bool = False) -> list[bytes]:
        """Return a range of a file. The general reader takes every unusual case, and reports a malformed file.

        With `unless_local`, return nothing if this machine's disk has supplied the range.
        """
        if offset and _is_raw_leaf(root):  # a small file that is not read as a whole
            (leaf,), _ = await self._get_cached(root, [root], may_keep=True)
            return [leaf[offset : offset + size_bytes]]
        if (run := await self._find_run(root, offset, size_bytes)) is not None:
            if run.sizes == [size_bytes] and not unless_local:
                leaves, are_local = [await self._whole_leaf(root, run.keys[0])], False
            else:
                leaves, are_local = await self._get_cached(root, run.keys, may_keep=size_bytes < LEAF_BYTES)
            if list(map(len, leaves)) == run.sizes:
                return [] if unless_local and are_local else [b"".join(leaves)[run.start : run.start + size_bytes]]
        async with aclosing(self._node.namespace.reader.content(root, offset, size_bytes)) as pieces:
            return [piece async for piece in pieces]

    async def _get_cached(self, root: Root, keys: Sequence[bytes], *, may_keep: bool) -> tuple[list[bytes], bool]:
        """Return leaves, and whether this machine's disk has supplied them all."""
        remote = {key: data for key in keys if (data := self._remote.get(key)) is not None}
        wanted = self._wanted(root, [key for key in keys if key not in remote])
        found = dict(zip(wanted.keys, await self._node.writes.finder.get(wanted), strict=True)) if wanted.keys else {}
        remote |= {key: found[key] for key in wanted.from_peers}
        if may_keep:
            self._remote.update(remote)
        found |= remote
        return [found[key] for key in keys], not remote

    async def _find_run(self, root: Root, offset: int, size_bytes: int) -> _Run | None:
        """Return the leaves of a range if they are raw and have one parent, and all sizes on the way are as stated."""
        interior = await self._interior(root, root)
        for _ in range(DAG_DEPTH_MAX):
            if interior is None or offset + size_bytes > interior.node.size_bytes:
                break
            first, last = interior.ends.searchsorted([offset, offset + size_bytes - 1], "right").tolist()
            links = [interior.node.link(position) for position in range(first, last + 1)]
            link, link_bytes = links[0], interior.node.blocksizes[first]
            offset -= int(interior.ends[first]) - link_bytes
            if all(_is_raw_leaf(each.cid) for each in links):
                return _Run([each.cid for each in links], list(interior.node.blocksizes[first : last + 1]), offset)
            if first != last:
                break
            interior = None if is_leaf_by_size(link.tsize, link_bytes) else await self._interior(root, link.cid)
            if interior is not None and interior.node.size_bytes != link_bytes:
                break
        return None

    async def _interior(self, root: Root, cid: bytes) -> _Interior | None:
        """Return a node of a file if all its content is below its links."""
        if cid in self._interiors:
            return self._interiors[cid]
        if cids.codec_of(cid) != cids.DAG_PB or not cids.is_hash(cids.to_key(cid)):
            return None
        interior = self._interiors[cid] = _decode(cids.to_key(cid), await self._block(root, cid))
        return interior

    async def _whole_leaf(self, root: Root, cid: bytes) -> bytes:
        """Return a leaf. The leaves that a mount fetches ahead together share one request to the store or a peer."""
        if root not in self._batchers:
            self._batchers[root] = Batcher(partial(self._leaves_together, root))
        leaf = await self._batchers[root].ask(cid)
        return await self._block(root, cid) if leaf is None else leaf

    async def _leaves_together(self, root: Root, leaves: Sequence[bytes]) -> Sequence[bytes | None]:
        """Return several leaves, or None for each if they must be tried singly because one of them fails."""
        try:
            return await self._blocks(root, leaves)
        except RalnodeError:
            if len(leaves) == 1:
                raise
            return [None] * len(leaves)

    async def _block(self, root: Root, cid: bytes) -> bytes:
        return (await self._blocks(root, [cid]))[0]

    async def _blocks(self, root: Root, block_cids: Sequence[bytes]) -> list[bytes]:
        return await self._node.writes.finder.get(self._wanted(root, list(map(cids.to_key, block_cids))))

    def _wanted(self, root: Root, keys: Sequence[bytes]) -> WantedBlocks:
        return WantedBlocks(self._node.engine.content_set.get(root), keys, searches_caches=True)


def _is_raw_leaf(cid: bytes) -> bool:
    return cids.codec_of(cid) == cids.RAW and cids.is_hash(cid)


def _decode(key: bytes, block: bytes) -> _Interior | None:
    try:
        node = open_node(key, block) if len(block) <= _NODE_BYTES_MAX else None
    except DagError:
        return None
    if node is None or not node.is_file or node.data or node.size_bytes >= 1 << 63:
        return None
    return _Interior(node, node.content_sizes().cumsum())
