"""In which order copies are placed. This order is what "what is kept when space is short" means.

First copies of everything, the higher priority first; then the further copies of the highest priority, of the next, and
so on. So nothing gets a second copy before everything has one, and extra copies go to what matters most.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple, TypeAlias

import numpy as np
import numpy.typing as npt

from ralnode.api import Blocks
from ralnode.api.planning import BATCH_BLOCKS
from ralnode_planner_rendezvous.nodes import Nodes

COPIES_MAX: Final = 16
"""Copies planned of one block. Each costs a pass over all nodes; more than 16 is a mirror, not redundancy."""

TIERS_MAX: Final = 16
"""Priorities told apart; all lower ones share the last tier."""

Kinds: TypeAlias = npt.NDArray[np.uint16]
"""Per block 256 × its tier (0 is the highest priority) + how many copies are planned. Blocks of a kind are planned alike."""


class Phase(NamedTuple):
    """One round of placing: the `copy`-th copies (from 0) of one tier. `spread`: only into zones that the block is not
    in yet; a phase without it follows and takes up the blocks for which there was no such zone."""

    tier: int
    copy: int
    spread: bool

    def concerns(self, kinds: Kinds) -> npt.NDArray[np.bool_]:
        """Which of these blocks it places."""
        return (kinds > self.tier * 256 + self.copy) & (kinds < (self.tier + 1) * 256)


def kinds_of(blocks: Blocks, nodes: Nodes, priorities: Sequence[int] = ()) -> Kinds:
    """`priorities`: all that the pool has, the highest first; by default those of these blocks."""
    tiers = np.zeros(256, dtype=np.uint16)
    for tier, priority in enumerate(priorities or np.unique(blocks.priority)[::-1].tolist()):
        tiers[priority] = min(tier, TIERS_MAX - 1) << 8  # a negative priority counts from the end
    kinds = np.minimum(blocks.copies, min(nodes.usable_count, COPIES_MAX)).astype(np.uint16)
    for start in range(0, len(blocks), BATCH_BLOCKS):
        kinds[start : start + BATCH_BLOCKS] |= tiers[blocks.priority[start : start + BATCH_BLOCKS]]
    return kinds


def phases_of(kinds: Kinds, nodes: Nodes) -> tuple[Phase, ...]:
    """All phases in order."""
    most: dict[int, int] = {}
    for kind in np.unique(kinds).tolist():
        most[kind >> 8] = kind & 255
    phases = [Phase(tier, 0, spread=False) for tier, copies in most.items() if copies]
    for tier, copies in most.items():
        for copy in range(1, copies):
            if copy < nodes.zone_count < nodes.usable_count:
                phases.append(Phase(tier, copy, spread=True))
            phases.append(Phase(tier, copy, spread=False))
    return tuple(phases)
