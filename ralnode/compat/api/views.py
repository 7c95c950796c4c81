"""Defines the views and plans of the first release, which name a block by its source (a file or folder) and leaf index
instead of its key. planner.py uses `Layout` to translate between the two forms.
"""

from __future__ import annotations

import functools
import hashlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

import numpy as np
import numpy.typing as npt

from ralnode.api.model import Blocks, NodeId, PlanNode, Root, Source, View
from ralnode.compat.api.blockset import BlockSet

CID_PREFIX: Final = bytes.fromhex("01711220")
"""The first bytes of a made-up root: CIDv1, dag-cbor, and a SHA-256 hash of 32 bytes."""


@dataclass(frozen=True, slots=True)
class SourceView:
    """The object that the old call `View(me, nodes, sources)` builds. `sources` is sorted by root."""

    me: NodeId
    nodes: tuple[PlanNode, ...]
    sources: tuple[Source, ...]
    holdings: Mapping[NodeId, Mapping[Root, BlockSet]] = field(default_factory=dict)
    blocks: Blocks | None = field(default=None, compare=False)
    """The view's blocks, for a planner that was ported to `view.blocks` and still has `needs_holdings`."""


@dataclass(frozen=True, slots=True)
class SourcePlan:
    """The object that the old call `Plan(want)` builds. `urgent` is the part of `want` to fetch first."""

    want: Mapping[Root, BlockSet]
    urgent: Mapping[Root, BlockSet] = field(default_factory=dict)
    digest: bytes = b""


class Layout:
    """The sources of a view, and for each leaf of each source its row in `view.blocks`.

    Leaves are numbered in the order of their keys; if a file repeats blocks, the numbering starts over. A simulated
    view has no files: blocks of equal size, copies and priority make one source.
    """

    def __init__(self, view: View) -> None:
        found = [
            (source, np.resize(np.searchsorted(view.blocks.keys, keys), source.leaf_count if len(keys) else 0))
            for source, keys in view.files
        ] or _grouped(view.blocks)
        found.sort(key=lambda each: each[0].root)
        self.sources = tuple(source for source, _ in found)
        self.rows = {source.root: rows for source, rows in found}
        self._block_count = len(view.blocks)

    def mask(self, chosen: Mapping[Root, BlockSet]) -> npt.NDArray[np.bool_]:
        """Mark the rows of the chosen leaves. Raises ValueError for a leaf that does not exist."""
        marked = np.zeros(self._block_count, bool)
        for root, leaves in chosen.items():
            rows = self.rows.get(root)
            if rows is None or leaves.bits < 0 or leaves.bits.bit_length() > len(rows):
                raise ValueError(f"it wants blocks that are not in the view, of the source {root.hex()}")
            marked[rows if len(leaves) == len(rows) else rows[leaves.mask(len(rows))]] = True
        return marked

    def locate(self, row: int) -> tuple[Root, int]:
        """Find the root and leaf index of a block, in the first source that has it."""
        return next((root, int(np.argmax(rows == row))) for root, rows in self.rows.items() if row in rows)


def _grouped(blocks: Blocks) -> list[tuple[Source, npt.NDArray[np.intp]]]:
    """Make up one source for each group of blocks with equal size, copies and priority, and return it with its rows."""
    kinds = blocks.sizes.astype(np.int64) << 16 | blocks.copies.astype(np.int64) << 8 | blocks.priority.view(np.uint8)
    found = []
    for number, kind in enumerate(np.unique(kinds).tolist(), 1):
        rows = np.flatnonzero(kinds == kind)
        root, size_bytes = CID_PREFIX + hashlib.sha256(b"%d" % kind).digest(), len(rows) * (kind >> 16)
        options = int(blocks.copies[rows[0]]), int(blocks.priority[rows[0]])
        found.append((Source(root, f"source {number}", size_bytes, len(rows), size_bytes, 0, 0, *options), rows))
    return found


sources = property(functools.lru_cache(maxsize=1)(lambda view: Layout(view).sources))
"""The property `View.sources`. It remembers the result for the last view."""
