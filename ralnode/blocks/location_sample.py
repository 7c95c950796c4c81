"""Estimates which machines hold which parts of a file, for the block map in a file's description.

The file's leaves are divided into cells, and the peers get a have request for a sample of each cell. The result is only
for display. files/tree/browser.py calls `sample_map`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import numpy as np

from ralnode.api import Keys, NodeId
from ralnode.blocks.finder import BlockFinder
from ralnode.engine.blockmap.block_rows import ABSENT, COPY
from ralnode.engine.pool_view import PoolView
from ralnode.engine.replication.have import Flags, HaveResponse

CELLS: Final = 32
"""The most cells into which a file is divided. This many fit the width of a phone."""
_EACH: Final = 256
"""The leaves that are sampled in each cell, enough to estimate its share to a tenth."""


async def sample_map(finder: BlockFinder, engine: PoolView, leaves: Keys) -> Mapping[NodeId, tuple[str, str]]:
    """Return two strings for this node and for each peer that answers: one for its replicas, and one for all blocks
    that it can send.

    Each string has a digit for each cell, from 0 (none of the cell) to 9 (all of it).
    """
    places = np.unique(np.linspace(0, len(leaves) - 1, min(len(leaves), CELLS * _EACH)).astype(np.int64))
    if not len(leaves):
        return {}
    keys = leaves[places]
    sampled, at = np.unique(keys, return_inverse=True)
    held = engine.table.held_of(sampled)
    own = HaveResponse((held == COPY) & (not engine.me.laptop), held != ABSENT)
    answers = {engine.me.id: own, **await finder.who_has(sampled)}
    cells = places * CELLS // len(leaves) if len(leaves) > CELLS else np.arange(len(places))
    return {
        node: (_digits(found.copies[at], cells), _digits(found.there[at], cells)) for node, found in answers.items()
    }


def _digits(flags: Flags, cells: np.ndarray[tuple[int], np.dtype[np.int64]]) -> str:
    total = np.bincount(cells)
    present = np.bincount(cells, weights=flags)
    return "".join("0" if not has else str(1 + int(8 * has // all_)) for has, all_ in zip(present, total, strict=True))
