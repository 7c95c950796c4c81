"""`RendezvousPlanner`: view in, this node's plan out. The work is done in scheme.py and the files below it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import numpy as np

from ralnode.api import Plan, View
from ralnode_planner_rendezvous.explaining import explanation
from ralnode_planner_rendezvous.scheme import Scheme

NAME: Final = "rendezvous"
VERSION: Final = 2
"""Raise it with every change that gives another plan for some view: nodes of different versions then say so."""


class RendezvousPlanner:
    """Every block to its nearest nodes by weighted hash, within every node's room, on distinct machines, and in distinct
    zones where possible.

    With room to spare, and up to about a million blocks (fewer with more than eight nodes), the plan is exact to the byte.
    Beyond that it is solved on a sample and mended.
    """

    name = NAME
    version = VERSION
    ranks_by_host = True

    def plan(self, view: View) -> Plan:
        scheme = Scheme.of(view)
        me = next((at for at, node in enumerate(view.nodes) if node.id == view.me), None)
        mine = np.zeros(len(view.blocks), dtype=np.uint8) if me is None else scheme.ranks(me)
        return Plan(mine, scheme.owners)

    def explain(self, view: View, block: int) -> Sequence[str]:
        return explanation(Scheme.of(view), view, block)
