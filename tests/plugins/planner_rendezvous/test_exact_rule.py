"""A small pool with several shards places only its new blocks, and still gets exactly the plan for all blocks."""

import numpy as np
import pytest
from stand_ins.planned_pool import PlannedPool

from ralnode.engine.blockmap import shards
from ralnode_planner_rendezvous import points
from ralnode_planner_rendezvous.planner import RendezvousPlanner
from ralnode_planner_rendezvous.scheme import Scheme


class WholePlanner(RendezvousPlanner):
    """A subclass that overrides `plan` has no rule."""

    def plan(self, view):
        return super().plan(view)


@pytest.fixture(autouse=True)
def small_shards(monkeypatch):
    monkeypatch.setattr(shards, "SHARD_ROWS_MAX", 256)
    monkeypatch.setattr(shards, "RECENT_ROWS_MAX", 64)
    monkeypatch.setattr(shards, "_BULK_ROWS_MAX", 64)


def result_of(pool, outcome):
    """Return all that peers compare or act upon. A rule may have further owner columns, which name nobody."""
    owners = [row.tolist() for row in pool.owners() if (row >= 0).any()]
    return owners, pool.table.all_rows().rank.tolist(), outcome.totals[:4], outcome.given, pool.table.figures()


@pytest.mark.parametrize("with_groups", [False, True])
def test_a_new_file_has_only_its_own_blocks_placed(monkeypatch, with_groups):
    pool = PlannedPool([[90_000], [50_000], [70_000]], with_groups=with_groups)
    pool.add_new([1] * 1001)
    first = pool.plan(may_use_rule=False)
    counts, plan_for = [], Scheme.plan_for
    monkeypatch.setattr(Scheme, "plan_for", lambda self, view: counts.append(len(view.blocks)) or plan_for(self, view))
    pool.add_new([1])
    second = pool.plan(may_use_rule=False)
    assert counts == [1]
    assert second.rule is first.rule, "pushes would look up their owners again"


def test_a_subclass_gets_no_exact_rule_because_that_would_bypass_its_own_methods():
    class ExplainingPlanner(RendezvousPlanner):
        def explain(self, view, block):
            return ["its own reasons"]

    pool = PlannedPool([[90_000], [50_000], [70_000]])
    pool.planner = ExplainingPlanner()
    pool.add_new([1] * 1001)
    assert pool.plan(may_use_rule=False).rule is None


@pytest.mark.parametrize(
    ("with_groups", "points_max", "file_count"),
    [
        pytest.param(True, 1024, 1000, id="where the rule of a large pool would differ"),
        pytest.param(False, 512, 860, id="where the plan for all blocks works on a sample"),
    ],
)
def test_a_nearly_full_pool_has_the_plan_for_all_blocks(monkeypatch, with_groups, points_max, file_count):
    monkeypatch.setattr(points, "_POINTS_MIN", points_max)
    monkeypatch.setattr(points, "_POINTS_MAX", points_max)
    machines = [[900], [700], [600], [100]]
    pools = [PlannedPool(machines, with_groups=with_groups) for _ in range(2)]
    pools[1].planner = WholePlanner()
    for pool in pools:
        pool.add_new([1] * file_count)
    ours, theirs = (result_of(pool, pool.plan(may_use_rule=False)) for pool in pools)
    assert ours == theirs


@pytest.mark.slow
@pytest.mark.parametrize("with_groups", [False, True])
@pytest.mark.parametrize(
    ("machines", "zones"),
    [
        ([[1000]], ()),
        ([[1500], [900], [300]], ()),
        ([[700, 500], [1200], [0]], ()),
        ([[900], [700], [600], [500]], ("a", "a", "b", "b")),
    ],
)
def test_a_pool_that_fills_and_empties_always_has_the_plan_for_all_blocks(machines, zones, with_groups):
    pool, reference = pools = [PlannedPool(machines, zones, with_groups=with_groups) for _ in range(2)]
    reference.planner = WholePlanner()
    are_by_rule = []

    def compare():
        ours, theirs = (each.plan(may_use_rule=False) for each in pools)
        assert theirs.rule is None
        assert result_of(pool, ours) == result_of(reference, theirs)
        are_by_rule.append(ours.rule is not None)

    for leaf_counts, copies, priority in [
        ([1] * 200, 2, 0),
        ([1], 2, 0),
        ([120], 2, 0),  # this group is heavy
        ([3], 3, 0),
        ([2], 1, 5),
        ([1] * 1100, 2, 0),
    ]:
        for each in pools:
            each.add_new(leaf_counts, copies, priority)
        compare()
    for each in pools:
        each.table.drop(np.sort(each.table.listed.numbers())[-1100:])
    compare()
    assert are_by_rule == [True] * 5 + [False, True]
