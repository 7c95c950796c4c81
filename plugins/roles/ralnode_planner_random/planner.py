"""`RandomPlanner` fills each node with blocks in a pseudo-random order. The node's id is the seed, so a view always
gives the same plan, and each node gets a different order.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import numpy as np

from ralnode.api import Plan, View
from ralnode.api.mixing import draw, node_salt
from ralnode.api.planning import filling

NAME: Final = "random"


class RandomPlanner:
    """Takes blocks by priority and then by lowest draw, until this node is full. It ignores the other nodes and the
    number of copies wanted.
    """

    name = NAME
    version = 2

    def plan(self, view: View) -> Plan:
        return Plan(filling(view) * np.uint8(255))

    def explain(self, view: View, block: int) -> Sequence[str]:
        share = draw(int(view.blocks.keys[block]), node_salt(view.me)) / 2**64
        return [
            f"This node draws {share:.4f} for it (0 to 1) and takes the lowest draws first until it is full.",
            f"This node {'takes' if filling(view)[block] else 'does not take'} it. Other nodes decide without regard to this one.",
        ]
