"""Assembles the leaves of an edited file from its base version, its staged leaves and its holes, for drafts.py.

A leaf of the base that is unchanged is named again without being read, so the cost of an edit hardly depends on the
size of the file. A base that was cut in another way is read and cut again, once.

A mount knows only *pieces* of `LEAF_BYTES`, which it calls leaves. Here a piece is one leaf, or several small ones once
recutting.py has been at work.
"""

from __future__ import annotations

import errno
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import groupby
from typing import Final, NamedTuple

from ralnode.api import Block, Root, UnavailableError
from ralnode.dag import cid as cids
from ralnode.dag._checksums import make_leaves
from ralnode.dag.build import Leaf, make_leaf
from ralnode.dag.drive import Get
from ralnode.dag.node import open_node
from ralnode.dag.profile import V1_2025
from ralnode_command_mount.messages import LEAF_BYTES, Commit, StagedLeaf

RECUT_BYTES_MAX: Final = 256 * LEAF_BYTES
"""The largest file that gets small leaves. Beyond it, a changed piece is one leaf again, since a commit lists all leaves."""
_SMALL_LEAF_BYTES_MIN: Final = 64 * 1024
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
    base: Sequence[Leaf] | None,
    attached: Mapping[int, list[Leaf]],
    read_base: ReadRange,
    read_staged: ReadRange,
    store: Callable[[bytes], Awaitable[list[Leaf]]],
) -> Assembly:
    """List the leaves that a commit describes. `store` stages each piece that has to be cut here. Without the leaves of
    the `base`, none is inherited.
    """
    base_pieces = pieces_of(base or ())
    staged = {leaf.index: leaf for leaf in commit.leaves}
    punched = set(commit.holes)
    cutter = _LeafCutter(commit, read_base, read_staged, store)
    leaves: list[Leaf] = []
    inherited: list[bytes] = []
    new_bytes = 0
    for index, start in enumerate(range(0, commit.size_bytes, LEAF_BYTES)):
        size_bytes = min(LEAF_BYTES, commit.size_bytes - start)
        kept_bytes = min(size_bytes, commit.kept_bytes - start)
        base_piece = next(base_pieces, [])
        if index in attached:
            piece = attached[index]
        elif index in staged:
            piece = await cutter.from_staged(staged[index], size_bytes)
        elif kept_bytes <= 0 or index in punched:
            piece = await cutter.from_zeros(size_bytes)
        elif sum(leaf.content_bytes for leaf in base_piece) == kept_bytes == size_bytes:
            leaves += base_piece
            inherited += [leaf.cid for leaf in base_piece]
            continue
        else:
            piece = await cutter.from_base(start, kept_bytes, size_bytes)
        leaves += piece
        new_bytes += size_bytes
        fills_hole = kept_bytes > 0 and _is_hole_piece(base_piece)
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
    store: Callable[[bytes], Awaitable[list[Leaf]]]
    _holes: dict[int, list[Leaf]] = field(default_factory=dict)
    """The leaves of zeros that are stored already, by size."""

    async def from_staged(self, staged: StagedLeaf, size_bytes: int) -> list[Leaf]:
        """Return a staged leaf, cut again if the file has grown or shrunk since."""
        if staged.size_bytes == size_bytes:
            return [Leaf(staged.cid, size_bytes, size_bytes)]
        data = await self.read_staged(staged.cid, 0, min(staged.size_bytes, size_bytes))
        return await self.store(data.ljust(size_bytes, b"\0"))

    async def from_zeros(self, size_bytes: int) -> list[Leaf]:
        if size_bytes not in self._holes:
            self._holes[size_bytes] = await self.store(bytes(size_bytes))
        return self._holes[size_bytes]

    async def from_base(self, start: int, kept_bytes: int, size_bytes: int) -> list[Leaf]:
        data = await self.read_base(self.commit.base, start, kept_bytes)
        if len(data) != kept_bytes:
            raise OSError(errno.EIO, f"the earlier version of {self.commit.path} is shorter than its row says")
        return await self.store(data.ljust(size_bytes, b"\0"))


async def find_holes(root: Root, get: Get) -> list[tuple[int, int]]:
    """Return the start and the end of each run of leaves that have only zeros. A file that is cut otherwise has none."""
    leaves = await aligned_leaves(root, get) or []
    runs = []
    start = 0
    for is_hole, run in groupby(pieces_of(leaves), _is_hole_piece):
        end = start + len(list(run))
        if is_hole:
            runs.append((start, end))
        start = end
    return runs


def _is_hole_piece(piece: Sequence[Leaf]) -> bool:
    return len(piece) == 1 and _is_hole(piece[0])


def _is_hole(leaf: Leaf) -> bool:
    return leaf.cid == _cid_of_zeros(leaf.content_bytes)


@lru_cache(maxsize=16)
def _cid_of_zeros(size_bytes: int) -> bytes:
    return make_leaf(V1_2025, bytes(size_bytes))[0].cid


def cut(pieces: Iterable[bytes | memoryview], leaf_bytes: int) -> tuple[list[list[Leaf]], list[Block]]:
    """Return the leaves of each piece, and the blocks of them all. A hole stays one leaf. This blocks."""
    chunks: list[list[bytes]] = []
    for piece in map(bytes, pieces):
        step = LEAF_BYTES if leaf_bytes < LEAF_BYTES and piece == bytes(LEAF_BYTES) else leaf_bytes
        chunks.append([piece[start : start + step] for start in range(0, len(piece), step)])
    made = make_leaves(V1_2025, [chunk for some in chunks for chunk in some])
    leaves = (leaf for leaf, _ in made)
    return [[next(leaves) for _ in some] for some in chunks], [block for _, block in made]


def pieces_of(leaves: Iterable[Leaf]) -> Iterator[list[Leaf]]:
    """Group aligned leaves by their pieces."""
    piece: list[Leaf] = []
    piece_bytes = 0
    for leaf in leaves:
        piece.append(leaf)
        piece_bytes += leaf.content_bytes
        if piece_bytes == LEAF_BYTES:
            yield piece
            piece = []
            piece_bytes = 0
    if piece:
        yield piece


def leaf_bytes_of(leaves: Sequence[Leaf]) -> int:
    """Return the size of a file's small leaves, or `LEAF_BYTES` if it has none."""
    return min((leaf.content_bytes for leaf in leaves[:-1]), default=LEAF_BYTES)


def small_leaf_bytes(leaves: Sequence[Leaf]) -> int:
    """Choose the size of a file's small leaves. One interior node lists them all, since each commit stores that too."""
    if (present_bytes := leaf_bytes_of(leaves)) < LEAF_BYTES:
        return present_bytes
    leaf_bytes = _SMALL_LEAF_BYTES_MIN
    while leaf_bytes * V1_2025.max_links < len(leaves) * LEAF_BYTES:
        leaf_bytes *= 2
    return leaf_bytes


async def aligned_leaves(root: Root, get: Get) -> list[Leaf] | None:
    """List the leaves of a file in order, or return None unless all are raw and each piece is cut evenly."""
    if cids.codec_of(root) == cids.RAW:
        return None  # a single leaf is cheap to read again
    leaves: list[Leaf] = []
    waiting: list[tuple[bytes, int]] = [(root, 0)]
    while waiting:
        cid, size_bytes = waiting.pop()
        if cids.codec_of(cid) == cids.RAW:
            if not cids.is_hash(cid):
                return None
            leaves.append(Leaf(cid, size_bytes, size_bytes))
            continue
        key = cids.to_key(cid)
        blocks: Sequence[bytes | None] = await get([key]) if cids.is_hash(key) else [None]
        node = open_node(key, blocks[0]) if blocks[0] is not None else None
        if node is None or node.data or not node.is_file:
            return None
        waiting += reversed([(link.cid, size) for link, size in zip(node.links(), node.blocksizes, strict=True)])
    return leaves if _are_aligned(leaves) else None


def _are_aligned(leaves: Sequence[Leaf]) -> bool:
    """Tell whether the leaves of each piece have one size that fills it. The file's last leaf may be shorter."""
    leaf_bytes, missing_bytes = 0, 0
    for number, leaf in enumerate(leaves, 1):
        if not missing_bytes:
            leaf_bytes, missing_bytes = leaf.content_bytes, LEAF_BYTES
        if number == len(leaves):
            return leaf.content_bytes <= min(leaf_bytes, LEAF_BYTES)
        if leaf.content_bytes != leaf_bytes or leaf_bytes < _SMALL_LEAF_BYTES_MIN or LEAF_BYTES % leaf_bytes:
            return False
        missing_bytes -= leaf_bytes
    return True
