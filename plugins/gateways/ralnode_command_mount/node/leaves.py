"""Assembles the leaves of an edited file from its base version, its staged leaves and its holes, for drafts.py.

A leaf of the base that is unchanged is named again without being read, so the cost of an edit hardly depends on the
size of the file. A base that was cut in another way is read and cut again, once.
"""

from __future__ import annotations

import errno
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import groupby
from typing import NamedTuple

from ralnode.api import Root, UnavailableError
from ralnode.dag import cid as cids
from ralnode.dag.build import Leaf, make_leaf
from ralnode.dag.drive import Get
from ralnode.dag.node import open_node
from ralnode.dag.profile import V1_2025
from ralnode_command_mount.messages import LEAF_BYTES, Commit, StagedLeaf

ReadRange = Callable[[Root, int, int], Awaitable[bytes]]
"""A function that reads a content, given its root, an offset and a length."""


class LostContentError(UnavailableError):
    """A commit needs content that has gone for good, so it is of no use to try again."""


class Assembly(NamedTuple):
    """The leaves of the new version."""

    leaves: list[Leaf]
    inherited: list[bytes]
    """The CIDs of the leaves that are taken over from the base."""
    new_bytes: int
    """The size of the other leaves, less the holes of the base that they fill. A quota has counted those already."""
    hole_bytes: int
    is_patch: bool
    """Whether the base is cut like the new version, so that a quota may count only `new_bytes`."""


async def assemble(
    commit: Commit,
    get: Get | None,
    read_base: ReadRange,
    read_staged: ReadRange,
    store: Callable[[bytes], Awaitable[Leaf]],
) -> Assembly:
    """List the leaves that a commit describes. `store` stages each leaf that has to be cut here. Without `get`, which
    reads the base's interior nodes, no leaf is inherited.
    """
    base = None
    if get is not None and commit.kept_bytes:
        base = await aligned_leaves(commit.base, get)
    base_leaves = iter(base or ())
    staged = {leaf.index: leaf for leaf in commit.leaves}
    punched = set(commit.holes)
    cutter = _LeafCutter(commit, read_base, read_staged, store)
    leaves: list[Leaf] = []
    inherited: list[bytes] = []
    new_bytes = 0
    for index, start in enumerate(range(0, commit.size_bytes, LEAF_BYTES)):
        size_bytes = min(LEAF_BYTES, commit.size_bytes - start)
        kept_bytes = min(size_bytes, commit.kept_bytes - start)
        base_leaf = next(base_leaves, None)
        if index in staged:
            leaf = await cutter.from_staged(staged[index], size_bytes)
        elif kept_bytes <= 0 or index in punched:
            leaf = await cutter.from_zeros(size_bytes)
        elif base_leaf is not None and base_leaf.content_bytes == kept_bytes == size_bytes:
            leaves.append(base_leaf)
            inherited.append(base_leaf.cid)
            continue
        else:
            leaf = await cutter.from_base(start, kept_bytes, size_bytes)
        leaves.append(leaf)
        new_bytes += size_bytes
        fills_hole = base_leaf is not None and kept_bytes > 0 and _is_hole(base_leaf)
        if fills_hole:
            new_bytes -= kept_bytes
    hole_bytes = sum(leaf.content_bytes for leaf in leaves if leaf.content_bytes == LEAF_BYTES and _is_hole(leaf))
    return Assembly(leaves, inherited, new_bytes, hole_bytes, is_patch=base is not None)


@dataclass(slots=True)
class _LeafCutter:
    """Makes the leaves of a commit that are not inherited, and pads short content with zeros."""

    commit: Commit
    read_base: ReadRange
    read_staged: ReadRange
    store: Callable[[bytes], Awaitable[Leaf]]
    _holes: dict[int, Leaf] = field(default_factory=dict)
    """The leaves of zeros that are stored already, by size."""

    async def from_staged(self, staged: StagedLeaf, size_bytes: int) -> Leaf:
        """Return a staged leaf, cut again if the file has grown or shrunk since."""
        if staged.size_bytes == size_bytes:
            return Leaf(staged.cid, size_bytes, size_bytes)
        data = await self.read_staged(staged.cid, 0, min(staged.size_bytes, size_bytes))
        return await self.store(data.ljust(size_bytes, b"\0"))

    async def from_zeros(self, size_bytes: int) -> Leaf:
        if size_bytes not in self._holes:
            self._holes[size_bytes] = await self.store(bytes(size_bytes))
        return self._holes[size_bytes]

    async def from_base(self, start: int, kept_bytes: int, size_bytes: int) -> Leaf:
        data = await self.read_base(self.commit.base, start, kept_bytes)
        if len(data) != kept_bytes:
            raise OSError(errno.EIO, f"the earlier version of {self.commit.path} is shorter than its row says")
        return await self.store(data.ljust(size_bytes, b"\0"))


async def find_holes(root: Root, get: Get) -> list[tuple[int, int]]:
    """Return the start and the end of each run of leaves that have only zeros. A file that is cut otherwise has none."""
    leaves = await aligned_leaves(root, get) or []
    runs = []
    start = 0
    for is_hole, run in groupby(leaves, _is_hole):
        end = start + len(list(run))
        if is_hole:
            runs.append((start, end))
        start = end
    return runs


def _is_hole(leaf: Leaf) -> bool:
    return leaf.cid == _cid_of_zeros(leaf.content_bytes)


@lru_cache(maxsize=16)
def _cid_of_zeros(size_bytes: int) -> bytes:
    return make_leaf(V1_2025, bytes(size_bytes))[0].cid


async def aligned_leaves(root: Root, get: Get) -> list[Leaf] | None:
    """List the leaves of a file in order, or return None unless all are raw and all but the last have `LEAF_BYTES`."""
    if cids.codec_of(root) == cids.RAW:
        return None  # a single leaf is cheap to read again
    leaves: list[Leaf] = []
    waiting: list[tuple[bytes, int]] = [(root, 0)]
    while waiting:
        cid, size_bytes = waiting.pop()
        if cids.codec_of(cid) == cids.RAW:
            if not cids.is_hash(cid) or size_bytes > LEAF_BYTES or (leaves and leaves[-1].content_bytes != LEAF_BYTES):
                return None
            leaves.append(Leaf(cid, size_bytes, size_bytes))
            continue
        key = cids.to_key(cid)
        blocks: Sequence[bytes | None] = await get([key]) if cids.is_hash(key) else [None]
        node = open_node(key, blocks[0]) if blocks[0] is not None else None
        if node is None or node.data or not node.is_file:
            return None
        waiting += reversed([(link.cid, size) for link, size in zip(node.links(), node.blocksizes, strict=True)])
    return leaves
