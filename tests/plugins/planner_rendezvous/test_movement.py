"""Bytes that move when the pool changes, against the least that any planner must move."""

import numpy as np
import pytest

from ralnode.api import Blocks, View
from ralnode.api.measures import Movement, shares_of
from ralnode.testing.planner_views import data_bytes, joined, make_blocks, make_nodes, node_id
from ralnode_planner_rendezvous import RendezvousPlanner

DISKS = [[1, 1, 2, 4, 4, 8], [1, 1, 1, 1], [2, 3, 3, 4, 5, 5, 6, 8]]
PLANNER = RendezvousPlanner()


def moved(blocks: Blocks, before: list[float], after: list[float], filling: float) -> float:
    """Bytes moved against the least when disks become others and are so full in the tighter of both pools. A disk of 0 is away."""
    unit = 2 * data_bytes(blocks) / filling / min(sum(before), sum(after))
    views = [
        View(
            node_id(0),
            tuple(node for node in make_nodes([int(disk * unit) for disk in disks]) if node.room_bytes),
            blocks,
        )
        for disks in (before, after)
    ]
    return Movement.of(blocks, *(shares_of(PLANNER, view) for view in views)).ratio


@pytest.mark.slow
@pytest.mark.release(reason="it judges speed, evenness or size, and no invariant")
@pytest.mark.parametrize("disks", DISKS, ids=str)
@pytest.mark.parametrize(("filling", "ratio_max"), [(0.5, 1.05), (0.75, 1.05), (0.95, 2.5)])
def test_a_node_that_joins_shrinks_or_leaves_moves_little_more_than_it_must(
    disks: list[float], filling: float, ratio_max: float
) -> None:
    mean = sum(disks) / len(disks)
    for seed in range(2):
        blocks = make_blocks(seed, 10_000)
        assert moved(blocks, [*disks, 0], [*disks, mean], filling) <= ratio_max
        assert moved(blocks, [*disks, 0], [*disks, mean / 4], filling) <= ratio_max
        for at, disk in enumerate(disks):
            for left in (0, 0.9, 0.99):
                smaller = [*disks[:at], disk * left, *disks[at + 1 :]]
                assert moved(blocks, disks, smaller, filling) <= ratio_max, f"disk {at} to {left}"


def test_a_few_blocks_more_move_no_other_while_there_is_room() -> None:
    blocks, more = make_blocks(1, 5000), make_blocks(2, 50, sizes=[1 << 20], copies=3, priority=9)
    nodes = make_nodes([data_bytes(blocks)] * 4)
    both = joined(blocks, more)
    before, after = (shares_of(PLANNER, View(node_id(0), nodes, kept)) for kept in (blocks, both))
    old = np.isin(both.keys, blocks.keys)
    for node in nodes:
        assert (after[node.id][old] == before[node.id]).all()
