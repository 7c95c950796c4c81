"""A large pool placed by a rule, against the plan for all its blocks that earlier releases made."""

from dataclasses import replace

import numpy as np
import pytest

from ralnode.api import Demand, PlanNode, View
from ralnode.engine.blockmap.block_rows import NO_ROWS, Rows
from ralnode.engine.blockmap.snapshot import Snapshot
from ralnode.engine.placement.plan_computation import Task, place, rounded
from ralnode.testing.planner_views import data_bytes, joined, make_blocks, node_id
from ralnode_planner_rendezvous.planner import RendezvousPlanner

PLANNER = RendezvousPlanner()
SIZES = (1 << 20, 1 << 20, 1 << 20, 300_000)


def nodes_of(shares, room_bytes):
    rooms = [int(room_bytes * share / sum(shares)) for share in shares]
    return tuple(sorted((PlanNode(node_id(at), room) for at, room in enumerate(rooms)), key=lambda node: node.id))


def demand_of(blocks):
    kinds = set(zip(blocks.copies.tolist(), blocks.priority.tolist(), strict=True))
    return Demand(
        len(blocks), {(c, p): int(blocks.sizes[(blocks.copies == c) & (blocks.priority == p)].sum()) for c, p in kinds}
    )


def placed(nodes, blocks, *, may_use_rule=True):
    """Return whether a rule was used, and for each node which blocks it gets."""
    zeros = np.zeros(len(blocks), np.uint8)
    groups = zeros.astype(np.uint16)
    rows = Rows(blocks.keys, blocks.sizes, blocks.copies, blocks.priority, zeros, zeros, blocks.sizes, groups, ())
    task = Task(Snapshot(1, [(rows, None)], demand_of(blocks)), may_use_rule)
    outcome = place(PLANNER, View(nodes[0].id, nodes, NO_ROWS.blocks), task, lambda planner, view: planner.plan(view))
    owners = np.array([each[:] for each in outcome.placed[0].owners])
    return outcome.rule is not None, {node.id: (owners == at).any(axis=0) for at, node in enumerate(nodes)}


def moved_share(blocks, before, after):
    moved = sum(int(blocks.sizes[has & ~before.get(node, np.False_)].sum()) for node, has in after.items())
    return moved / (2 * data_bytes(blocks))


def test_with_room_to_spare_a_rule_places_every_block_as_the_whole_plan_does():
    blocks = joined(make_blocks(1, 3000, sizes=SIZES), make_blocks(2, 500, copies=3, priority=4))
    nodes = nodes_of((8, 4, 2, 2), 20 * data_bytes(blocks))
    (is_by_rule, by_rule), (_, whole) = placed(nodes, blocks), placed(nodes, blocks, may_use_rule=False)
    assert is_by_rule
    assert all((by_rule[node] == whole[node]).all() for node in whole)


def test_a_rule_stays_the_same_while_a_roomy_pool_grows():
    nodes = nodes_of((8, 4, 2, 1), 100 << 40)
    rules = [PLANNER.rule_for(nodes, rounded(Demand(count, {(2, 0): count << 20}))) for count in (60_000, 10**7)]
    assert rules[0] == rules[1]


def test_a_tight_pool_that_can_be_planned_exactly_is():
    blocks = make_blocks(1, 3000, sizes=SIZES)
    is_by_rule, shares = placed(nodes_of((6, 4, 2, 1), 2.02 * data_bytes(blocks)), blocks)
    assert not is_by_rule
    assert (sum(has.astype(int) for has in shares.values()) == 2).all()


def test_a_subclass_that_plans_otherwise_has_no_rule():
    class Own(RendezvousPlanner):
        def plan(self, view):
            return super().plan(replace(view, nodes=view.nodes[:1]))

    assert Own().rule_for(nodes_of((1, 1), 1 << 40), Demand(1, {(2, 0): 1})) is None


@pytest.mark.release(reason="it repeats at a larger size what other tests show")
@pytest.mark.slow
@pytest.mark.parametrize(("shares", "fill"), [((8, 4, 2, 1), 0.85), ((4, 3, 2, 2, 1), 0.95)])
def test_in_a_large_tight_pool_every_copy_has_a_place_and_no_more_moves_than_before(shares, fill):
    blocks = make_blocks(1, 1_100_000, sizes=SIZES)
    nodes = nodes_of(shares, 2 * data_bytes(blocks) / fill)
    (is_by_rule, by_rule), (_, whole) = placed(nodes, blocks), placed(nodes, blocks, may_use_rule=False)
    assert is_by_rule
    assert (sum(has.astype(int) for has in by_rule.values()) == 2).all()
    assert all(blocks.sizes[by_rule[node.id]].sum() <= node.room_bytes for node in nodes)
    upgrade = moved_share(blocks, whole, by_rule)
    more = tuple(sorted((*nodes, PlanNode(node_id(99), nodes[0].room_bytes)), key=lambda node: node.id))
    by_rule_more, whole_more = placed(more, blocks)[1], placed(more, blocks, may_use_rule=False)[1]
    join = moved_share(blocks, by_rule, by_rule_more), moved_share(blocks, whole, whole_more)
    loss = moved_share(blocks, by_rule_more, by_rule), moved_share(blocks, whole_more, whole)
    print(f"upgrade {upgrade:.4f}, join {join}, loss {loss}")
    assert upgrade <= 0.05
    assert join[0] <= join[1] + 0.01
    assert loss[0] <= loss[1] + 0.01
