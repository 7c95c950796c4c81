"""`ralnode plan --why`: what the lines say is what the plan does."""

from dataclasses import replace

import numpy as np
import pytest

from ralnode.api import View
from ralnode.api.measures import shares_of
from ralnode.dag import cid
from ralnode.testing.planner_views import make_blocks, make_view, node_id
from ralnode_planner_rendezvous import RendezvousPlanner
from ralnode_planner_rendezvous.scheme import Scheme

PLANNER = RendezvousPlanner()


def why(view: View, block: int) -> list[str]:
    return list(PLANNER.explain(view, block))


@pytest.mark.slow
@pytest.mark.parametrize("room", [5.0, 1.5])
def test_the_last_line_says_whether_this_node_keeps_it(room: float) -> None:
    view = make_view([1, 2, 3, 5], make_blocks(1, 30), room)
    for me, mine in shares_of(PLANNER, view).items():
        for block, rank in enumerate(mine.tolist()):
            expected = f"This node keeps it, as copy {rank}." if rank else "This node does not keep it: "
            assert why(replace(view, me=me), block)[-1].startswith(expected)


def test_copies_are_named_with_their_nodes() -> None:
    view = make_view([1, 2, 3, 5], make_blocks(1, 30), 5.0)
    for block, owners in enumerate(Scheme.of(view).owners.T.tolist()):
        lines = why(view, block)
        for copy, owner in enumerate(owners, 1):
            assert any(line.startswith(f"Copy {copy} goes to {cid.peer_id(view.nodes[owner].id)}.") for line in lines)


def test_a_full_node_is_named_as_full() -> None:
    view = make_view([1, 20, 20], make_blocks(1, 200), 2.1)
    full = cid.peer_id(node_id(0))
    assert any(f"{full} is full" in line for block in range(200) for line in why(view, block))


def test_a_zone_that_is_passed_over_is_named() -> None:
    view = make_view([5, 5, 5], make_blocks(1, 50), 6.0, zones=["cellar", "cellar", "attic"])
    lines = [line for block in range(50) for line in why(view, block)]
    assert any("is in zone cellar like copy 1" in line for line in lines)
    assert not any("is in zone attic" in line for line in lines)


@pytest.mark.slow
@pytest.mark.release(reason="a failure would spoil a page's look or a command's words, but no file")
def test_a_bias_is_explained() -> None:
    view = make_view([1, 1, 2, 4, 4, 8], make_blocks(1, 400), 2.05)
    shown = [line for block in range(400) for line in why(view, block)]
    assert any("times nearer, since it has room that others lack" in line for line in shown)


def test_a_node_outside_gets_that_reason() -> None:
    view = make_view([1, 2, 3], make_blocks(1, 30), 5.0)
    assert why(replace(view, me=node_id(50)), 0)[-1].startswith("This node is not among the nodes planned for")


def test_a_node_without_room_gets_that_reason() -> None:
    lines = why(make_view([0, 2, 3], make_blocks(1, 30), 5.0), 0)
    assert lines[-1] == "This node has no room for blocks, so it keeps none."
    assert f"No room: {cid.peer_id(node_id(0))}." in lines


@pytest.mark.parametrize("block", [30, -1])
def test_what_does_not_exist_is_reported_plainly(block: int) -> None:
    assert why(make_view([1, 2, 3], make_blocks(1, 30), 5.0), block) == [f"The plan has no block {block}: it has 30."]


def test_of_a_thousand_nodes_the_nearest_are_listed() -> None:
    lines = why(make_view([1] * 1000, make_blocks(1, 5000), 5.0), 0)
    assert max(len(line) for line in lines) < 1500
    assert any("and 988 more" in line for line in lines)


@pytest.mark.slow
def test_it_explains_a_plan_without_owners() -> None:
    view = make_view([1 + number % 7 for number in range(40)], make_blocks(1, 300_000), 1.6)
    plan = PLANNER.plan(view)
    assert plan.owners is None
    block = int(np.flatnonzero(plan.mine)[0])
    assert why(view, block)[-1] == f"This node keeps it, as copy {plan.mine[block]}."
