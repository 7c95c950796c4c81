"""What is given up first when space is short: further copies of low priority, never a first copy of anything before."""

import pytest

from ralnode.api import Blocks
from ralnode.api.measures import copies_of, shares_of
from ralnode.testing.planner_views import joined, make_blocks, make_view
from ralnode_planner_rendezvous import RendezvousPlanner
from ralnode_planner_rendezvous.nodes import Nodes
from ralnode_planner_rendezvous.phases import COPIES_MAX, TIERS_MAX, Phase, kinds_of, phases_of
from ralnode_planner_rendezvous.scheme import Scheme

PLANNER = RendezvousPlanner()


def phases(blocks: Blocks, node_count: int, zones: str = "") -> tuple[Phase, ...]:
    nodes = Nodes.of(make_view([1] * node_count, blocks, 9.0, zones=list(zones)))
    return phases_of(kinds_of(blocks, nodes), nodes)


def test_first_copies_of_all_come_before_second_copies_of_any() -> None:
    assert phases(joined(make_blocks(1, 5, priority=7, copies=3), make_blocks(2, 5, priority=-1)), 9) == (
        Phase(0, 0, False), Phase(1, 0, False), Phase(0, 1, False), Phase(0, 2, False), Phase(1, 1, False),
    )  # fmt: skip


def test_shared_zones_double_the_later_phases_while_there_are_zones_left() -> None:
    assert phases(make_blocks(1, 5, copies=3), 9, "ab") == (
        Phase(0, 0, False), Phase(0, 1, True), Phase(0, 1, False), Phase(0, 2, False),
    )  # fmt: skip


def test_the_number_of_phases_is_bounded() -> None:
    blocks = joined(*[make_blocks(n, 2, priority=n - 99, copies=n) for n in range(200)])
    assert len(phases(blocks, 200, "abcdefghij")) <= TIERS_MAX * COPIES_MAX * 2


def test_copies_beyond_the_nodes_with_room_are_not_planned() -> None:
    view = make_view([1, 1, 1, 0], make_blocks(1, 5, copies=9), 9.0)
    assert len(Scheme.of(view).owners) == 3


@pytest.mark.parametrize(
    ("room", "expected"),
    [
        (2.7, [(2, 2), (2, 2), (2, 2)]),
        (1.5, [(2, 2), (1, 2), (1, 1)]),
        (1.2, [(1, 2), (1, 1), (1, 1)]),
        (0.6, [(1, 1), (0, 1), (0, 0)]),
    ],
    ids=["plenty", "copies are short", "hardly one copy", "not one copy"],
)
def test_the_lower_priority_loses_first(room: float, expected: list[tuple[int, int]]) -> None:
    """`expected`: fewest and most copies of a block of high, middle and low priority."""
    view = make_view([2, 3, 3, 4], joined(*[make_blocks(n, 1000, priority=n) for n in (9, 5, 0)]), room)
    copies = copies_of(view.blocks, shares_of(PLANNER, view))
    counts = [copies[view.blocks.priority == priority] for priority in (9, 5, 0)]
    assert [(count.min(), count.max()) for count in counts] == expected


def test_priorities_without_shortage_change_nothing() -> None:
    plain, ranked = (joined(make_blocks(1, 300), make_blocks(2, 300, priority=priority)) for priority in (0, 2))
    one, other = (Scheme.of(make_view([2, 3, 4], blocks, 6.0)).owners for blocks in (plain, ranked))
    assert (one == other).all()
