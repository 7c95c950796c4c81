"""Divides the waiting leaves of a spill into parts, and builds the DAG of each. `Spiller` publishes them.

A part is placed by its own group, like any file. So that its blocks need not move again after the commit, a large file
gets parts of its own, and each of them repeats the anchor of the earlier ones (engine/blockmap/groups.py).
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

import numpy as np

from ralnode.api import Block
from ralnode.dag import cid as cids
from ralnode.dag.build import Built, Leaf, make_leaf
from ralnode.dag.profile import V1_2025
from ralnode.engine.blockmap.groups import anchor_of
from ralnode.files.push.group_guess import ArrivingFile
from ralnode.files.write.file_dags import build_tree

_FILES_MAX: Final = 16
"""The most files that get a part of their own at a time. Each part is a row that every node must merge and erase."""
_NAME_ATTEMPTS: Final = 16
"""The most spellings of a part's name that are tried to find a first leaf that does not become the anchor."""


class Part(NamedTuple):
    """The DAG of a part, its new blocks, and the leaf that chooses its group, if any does."""

    built: Built
    blocks: list[Block]
    anchor: Leaf | None


def divide(leaves: Sequence[Leaf], files: Mapping[int, ArrivingFile]) -> dict[ArrivingFile | None, list[Leaf]]:
    """Return the leaves of each of the largest files, and all others under None. `files` is keyed by short key."""
    shares: dict[ArrivingFile | None, list[Leaf]] = {}
    for leaf in leaves:
        shares.setdefault(files.get(cids.short_key(leaf.cid)), []).append(leaf)
    for file in sorted(filter(None, shares), key=lambda file: -len(shares[file]))[_FILES_MAX:]:
        shares.setdefault(None, []).extend(shares.pop(file))
    return shares


def build_part(name: str, leaves: Sequence[Leaf]) -> Part:
    """Build the DAG of a part. It begins with a unique leaf, so that its CID differs from that of every other part and
    user's file.
    """
    keys = cids.short_keys([leaf.cid for leaf in leaves])
    anchor = anchor_of(keys)
    for attempt in range(_NAME_ATTEMPTS):
        first, block = make_leaf(V1_2025, name.encode() + b" " * attempt)
        if np.array_equal(anchor_of(np.concatenate([anchor, cids.short_keys([block.key])])), anchor):
            break
    built, interior_nodes = build_tree([first, *leaves])
    anchor_leaf = leaves[int(np.argmax(keys == anchor[0]))] if len(anchor) else None
    return Part(built, [block, *interior_nodes], anchor_leaf)
