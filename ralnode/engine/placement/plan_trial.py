"""`measure` computes a plan that is not put into force, and compares it with the plan in force, for previews.

It is as slow as planning, so call it in a thread. The plan in force is read from the block table and never computed
again, because its planner may hang.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from ralnode.api import NodeId, Plan, Planner, View
from ralnode.api.measures import host_numbers
from ralnode.engine.blockmap.block_rows import Rows, States
from ralnode.engine.blockmap.columns import Column, plain
from ralnode.engine.blockmap.key_sets import Flags
from ralnode.engine.placement.plan_computation import Call, Task, place
from ralnode.util.planner_flags import ranks_by_host


class Measures(NamedTuple):
    """The sizes of a trial plan. The lists follow the nodes of the view."""

    share_bytes: list[int]
    gained_bytes: list[int]
    """The part of each share that the node does not own under the plan in force."""
    placed_bytes: int
    """The size of the replicas that count: those that were asked for, on different machines."""


def measure(planner: Planner, view: View, task: Task, call: Call) -> Measures:
    """Try a planner on the view of the plan in force. The planner's exceptions pass through."""
    hosts = host_numbers(view.nodes)
    share_bytes, gained_bytes, placed_bytes = [0] * len(hosts), [0] * len(hosts), 0
    for rows, shares in _shares_by_shard(planner, view, task, call):
        sizes, owners = rows.sizes.astype(np.int64), rows.owners
        on_host = np.zeros((len(set(hosts)), len(rows)), bool)
        for position, share in enumerate(shares):
            share_bytes[position] += int(sizes[share].sum())
            gained_bytes[position] += int(sizes[share & ~_owned_by(position, owners, len(rows))].sum())
            on_host[hosts[position]] |= share
        placed_bytes += int((np.minimum(on_host.sum(axis=0), rows.copies) * sizes).sum())
    return Measures(share_bytes, gained_bytes, placed_bytes)


def _shares_by_shard(planner: Planner, view: View, task: Task, call: Call) -> Iterator[tuple[Rows, list[Flags]]]:
    """Yield the rows of each shard, and for each node the rows that the planner gives it."""
    ranks: dict[NodeId, States] = {}

    def call_and_remember(which: Planner, asked: View) -> Plan:
        plan = call(which, asked)
        ranks[asked.me] = plan.mine
        return plan

    outcome = place(planner, view, task, call_and_remember)
    if outcome.rule or (ranks_by_host(planner) and all(each.owners for each in outcome.placed)):
        for each in outcome.placed:
            yield each.rows, [_owned_by(position, each.owners, len(each.rows)) for position in range(len(view.nodes))]
        return
    # The owners of other planners leave out surplus replicas, which take room and must be fetched too.
    blocks = task.snapshot.blocks()
    for node in view.nodes:
        if node.id not in ranks:
            call_and_remember(planner, replace(view, me=node.id, blocks=blocks))
    for rows, _ in task.snapshot.shards:
        at = blocks.keys.searchsorted(rows.keys)
        yield rows, [ranks[node.id][at] > 0 for node in view.nodes]


def _owned_by(position: int, owners: Sequence[Column], row_count: int) -> Flags:
    are_owned = np.zeros(row_count, bool)
    for column in owners:
        are_owned |= plain(column) == position
    return are_owned
