"""Applies solved terms to all blocks, in batches, for `Scheme` and `Rule`. Given the steps (each a phase with the terms
on which nodes accept blocks), a block's kind and its key or group alone decide its owners.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import numpy as np
import numpy.typing as npt

from ralnode.api import Blocks, Keys
from ralnode.api.planning import BATCH_BLOCKS
from ralnode_planner_rendezvous.groups import Bundles, Groups
from ralnode_planner_rendezvous.node_choice import NOBODY, Owners, Step, owners_of, rows_at_once
from ralnode_planner_rendezvous.nodes import Nodes
from ralnode_planner_rendezvous.phases import Kinds
from ralnode_planner_rendezvous.sieve import Sieve


def owners_everywhere(
    nodes: Nodes, blocks: Blocks, kinds: Kinds, steps: Sequence[Step], groups: Groups | None = None
) -> Owners:
    """Return the owners of all blocks. Row c names the node that gets each block's replica c."""
    if groups is None:
        return _owners_of_keys(nodes, blocks.keys, kinds, steps)
    bundles = Bundles.of(groups, kinds)
    return bundles.for_blocks(_owners_of_keys(nodes, bundles.keys, bundles.kinds, steps))


def _owners_of_keys(nodes: Nodes, keys: Keys, kinds: Kinds, steps: Sequence[Step]) -> Owners:
    owners = np.full((1 + max((step.phase.copy for step in steps), default=-1), len(keys)), NOBODY, dtype=np.int16)
    for rows, copies, own_steps in _alike(kinds, steps):
        size = rows_at_once(nodes)
        for start in range(0, len(rows), size):
            part = rows[start : start + size]
            owners[:copies, part] = owners_of(nodes, keys[part], copies, own_steps)
    return owners


def ranks_of(nodes: Nodes, me: int, blocks: Blocks, kinds: Kinds, steps: Sequence[Step]) -> npt.NDArray[np.uint8]:
    """Return for each block which replica node `me` gets (1 for the first), or 0. A `Sieve` first discards the blocks
    that cannot fall to it, which pays with many nodes.
    """
    ranks = np.zeros(len(blocks), dtype=np.uint8)
    for rows, copies, own_steps in _alike(kinds, steps):
        near = rows[Sieve.of(nodes, me, own_steps).within_reach(blocks.keys[rows])]
        size = rows_at_once(nodes)
        for start in range(0, len(near), size):
            part = near[start : start + size]
            ranks[part] = ranks_in(owners_of(nodes, blocks.keys[part], copies, own_steps), me)
    return ranks


def ranks_in(owners: Owners, me: int) -> npt.NDArray[np.uint8]:
    """Return for each block which replica node `me` gets (1 for the first), or 0, from known owners."""
    ranks = np.zeros(owners.shape[1], dtype=np.uint8)
    for copy, row in enumerate(owners, 1):
        ranks += (row == me) * np.uint8(copy)
    return ranks


def _alike(kinds: Kinds, steps: Sequence[Step]) -> Iterator[tuple[npt.NDArray[np.int64], int, Sequence[Step]]]:
    """Yield the positions of blocks of one kind, a batch at a time, with their number of replicas and the steps that
    place them.
    """
    for start in range(0, len(kinds), BATCH_BLOCKS):
        batch = kinds[start : start + BATCH_BLOCKS]
        for kind in np.flatnonzero(np.bincount(batch)).tolist():
            tier, copies = kind >> 8, kind & 255
            own_steps = [step for step in steps if step.phase.tier == tier and step.phase.copy < copies]
            if copies:
                yield start + np.flatnonzero(batch == kind), copies, own_steps
