"""Runs a planner for every node of a view, and measures the result: replicas per block, and bytes that a change moves.

The planners' contract suite and other tools that judge plans use it. All functions are pure.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple, TypeAlias

import numpy as np
import numpy.typing as npt

from ralnode.api import Blocks, NodeId, Plan, Planner, PlanNode, PluginError, View

Shares: TypeAlias = Mapping[NodeId, npt.NDArray[np.uint8]]
"""The share of each node, as its `Plan.mine`."""


def planned(planner: Planner, view: View) -> Plan:
    """Run a planner and validate its plan. Raises PluginError if it fails or returns no valid plan for this view."""
    try:
        plan: object = planner.plan(view)
    except Exception as error:
        raise PluginError(f"planner {planner.name!r} failed: {type(error).__name__}: {error}") from error
    mine = plan.mine if isinstance(plan, Plan) else None
    if not isinstance(mine, np.ndarray) or mine.dtype != np.uint8 or mine.shape != (len(view.blocks),):
        raise PluginError(f"planner {planner.name!r}: its answer is no Plan whose mine has a uint8 for each block")
    return plan  # type: ignore[return-value]


def shares_of(planner: Planner, view: View) -> dict[NodeId, npt.NDArray[np.uint8]]:
    """Return the share that the planner gives each node of the view. Raises PluginError."""
    return {node.id: planned(planner, replace(view, me=node.id)).mine for node in view.nodes}


def copies_of(blocks: Blocks, shares: Shares) -> npt.NDArray[np.int64]:
    """Return, for each block, the number of nodes that keep it."""
    counts = np.zeros(len(blocks), dtype=np.int64)
    for mine in shares.values():
        counts += mine > 0
    return counts


def kept_bytes(blocks: Blocks, mine: npt.NDArray[np.uint8]) -> int:
    """Return the total size of the blocks in one share."""
    return int(blocks.sizes[mine > 0].sum(dtype=np.int64))


class Movement(NamedTuple):
    """The bytes that nodes must fetch after a change, and the lower bound for that: the growth of their shares."""

    moved_bytes: int
    bound_bytes: int

    @property
    def ratio(self) -> float:
        """The moved bytes over the lower bound; 1 is optimal. With a bound of 0, it is 2 if anything moved."""
        return self.moved_bytes / self.bound_bytes if self.bound_bytes else 1.0 + (self.moved_bytes > 0)

    @classmethod
    def of(cls, blocks: Blocks, before: Shares, after: Shares) -> Movement:
        """Compare two plans for the same blocks. Nodes may have come or gone."""
        moved = bound = 0
        for node, mine in after.items():
            old = before.get(node, np.zeros_like(mine))
            moved += kept_bytes(blocks, mine * (old == 0))
            bound += max(0, kept_bytes(blocks, mine) - kept_bytes(blocks, old))
        return cls(moved, bound)


def host_numbers(nodes: Sequence[PlanNode]) -> list[int]:
    """Number the hosts from 0, and return the host number of each node."""
    numbers: dict[str | int, int] = {}
    return [numbers.setdefault(node.host or at, len(numbers)) for at, node in enumerate(nodes)]


def host_rooms(nodes: Sequence[PlanNode]) -> list[int]:
    """Return the space that each host offers, indexed by host number."""
    numbers = host_numbers(nodes)
    rooms = [0] * len(set(numbers))
    for number, node in zip(numbers, nodes, strict=True):
        rooms[number] += node.room_bytes
    return rooms


def wanted_bytes(blocks: Blocks, node_count: int) -> int:
    """Return the size of all wanted replicas, counting at most `node_count` of each block."""
    return int((np.minimum(blocks.copies, node_count).astype(np.int64) * blocks.sizes).sum())
