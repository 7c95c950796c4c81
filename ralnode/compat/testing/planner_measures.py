"""Measures the plans of a whole cluster, for tests of planners of the first release."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

import numpy as np
import numpy.typing as npt

from ralnode.api import NodeId, Root, Source
from ralnode.compat.api.blockset import BlockSet
from ralnode.compat.api.planning import planned_bytes
from ralnode.compat.api.views import SourcePlan, SourceView

Wants = Mapping[Root, BlockSet]
Plans = Mapping[NodeId, SourcePlan]


def plans_everywhere(planner: Any, view: SourceView) -> dict[NodeId, SourcePlan]:
    """Plan for every node of the view."""
    return {node.id: planner.plan(replace(view, me=node.id)) for node in view.nodes}


def copies_per_block(source: Source, plans: Iterable[SourcePlan]) -> npt.NDArray[np.int64]:
    """Count the nodes that want each block of the source."""
    counts = np.zeros(max(0, source.leaf_count), dtype=np.int64)
    for plan in plans:
        counts += plan.want.get(source.root, BlockSet()).mask(len(counts))
    return counts


def copies_histogram(view: SourceView, plans: Plans) -> list[int]:
    """Count the blocks that 0, 1, 2, … nodes want."""
    counts = [copies_per_block(source, plans.values()) for source in view.sources]
    return [int(count) for count in np.bincount(np.concatenate([*counts, np.zeros(0, np.int64)]), minlength=1)]


@dataclass(frozen=True, slots=True)
class Movement:
    """The data that a change of plan moves. `moved_bytes` is what nodes newly want. `bound_bytes` is the least that
    could move, which is the sum by which the nodes' shares have grown.
    """

    moved_bytes: int
    bound_bytes: int

    @property
    def ratio(self) -> float:
        return self.moved_bytes / self.bound_bytes if self.bound_bytes else float(self.moved_bytes > 0) + 1.0

    @classmethod
    def of(cls, sources: Sequence[Source], before: Mapping[NodeId, Wants], after: Mapping[NodeId, Wants]) -> Movement:
        """Measure the movement between two assignments of blocks. Nodes may have joined or left in between."""
        moved = bound = 0
        for node, want in after.items():
            old = before.get(node, {})
            new = {root: blocks - old.get(root, BlockSet()) for root, blocks in want.items()}
            moved += planned_bytes(sources, new)
            bound += max(0, planned_bytes(sources, want) - planned_bytes(sources, old))
        return cls(moved, bound)

    @classmethod
    def between(cls, view: SourceView, before: Plans, after: Plans) -> Movement:
        """Measure the change from one set of plans to another."""
        old, new = ({node: plan.want for node, plan in plans.items()} for plans in (before, after))
        return cls.of(view.sources, old, new)
