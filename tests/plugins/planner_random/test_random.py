"""Seeded by the node, full, and as wasteful as reckoned."""

from dataclasses import replace

import numpy as np
import pytest

from ralnode.api.measures import copies_of, kept_bytes, shares_of
from ralnode.testing.planner_views import BLOCK_BYTES, joined, make_blocks, make_view
from ralnode_planner_random import RandomPlanner, provide_planner

PLANNER = RandomPlanner()


def test_it_is_provided_under_its_name() -> None:
    assert provide_planner().name == "random"


def test_every_node_fills_itself_to_the_last_block() -> None:
    view = make_view([1, 2, 3], joined(make_blocks(1, 500), make_blocks(2, 300, priority=1)), 1.2)
    shares = shares_of(PLANNER, view)
    for node in view.nodes:
        assert node.room_bytes - BLOCK_BYTES < kept_bytes(view.blocks, shares[node.id]) <= node.room_bytes


def test_nodes_choose_differently() -> None:
    view = make_view([1, 1], make_blocks(1, 1000), 1.0)
    assert np.count_nonzero(copies_of(view.blocks, shares_of(PLANNER, view)) == 2) == pytest.approx(250, abs=60)


def test_a_smaller_disk_gives_up_blocks_and_takes_no_others() -> None:
    before, after = (PLANNER.plan(make_view([1], make_blocks(1, 100), room)).mine for room in (0.6, 0.3))
    assert np.count_nonzero(after) == 30
    assert (before[after > 0] == 255).all()


def test_higher_priority_first() -> None:
    view = make_view([1], joined(make_blocks(1, 100), make_blocks(2, 50, priority=3)), 0.5)
    assert PLANNER.plan(view).mine[view.blocks.priority == 3].all()


def test_with_room_for_one_and_a_half_copies_one_block_in_seven_has_none() -> None:
    """The figure that speaks for `rendezvous`, which leaves none."""
    view = make_view([1, 1, 2, 4, 4, 8], make_blocks(1, 20_000), 1.54)
    assert np.mean(copies_of(view.blocks, shares_of(PLANNER, view)) == 0) == pytest.approx(0.135, abs=0.02)


def test_it_explains_itself() -> None:
    view = make_view([1, 1], make_blocks(1, 100), 1.0)
    for me, mine in shares_of(PLANNER, view).items():
        said = [PLANNER.explain(replace(view, me=me), block)[-1] for block in range(100)]
        assert [line.startswith("This node takes it.") for line in said] == (mine > 0).tolist()
