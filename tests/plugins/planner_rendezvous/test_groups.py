"""Files stay together on their way from the block table through the default planner, by rule and by whole plans."""

from dataclasses import replace

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from stand_ins.planned_pool import PlannedPool, moved_count

from ralnode.api import View
from ralnode.api.limits import GROUP_COUNT, MIB
from ralnode.engine.blockmap.groups import LEAVES_MAX, group_of_file, groups_of_blocks
from ralnode.testing.planner_views import grouped, make_blocks, make_view
from ralnode_planner_rendezvous import RendezvousPlanner, points, scheme

FOUR = [[100_000]] * 4
both_ways = pytest.mark.parametrize("may_use_rule", [True, False], ids=["by rule", "whole"])


@pytest.fixture(params=["few blocks", "many blocks"])
def any_size(request, monkeypatch):
    if request.param == "many blocks":
        monkeypatch.setattr(points, "_POINTS_MIN", 1000)
        monkeypatch.setattr(points, "_POINTS_MAX", 1000)
        monkeypatch.setattr(scheme, "_BUNDLE_COUNT", 4000)


def add_films(pool, block_count, **options):
    ends = np.ceil(pool.rng.lognormal(3.5, 1, block_count)).astype(int).cumsum()
    return pool.add_new(np.diff([0, *ends[ends < block_count], block_count]), **options)


def divided_count(pool, files):
    return sum(len(np.unique(owners)) > len(owners) for owners in map(pool.owners, files))


def fits(pool):
    return (pool.loads() * MIB <= [node.room_bytes for node in pool.nodes]).all()


@both_ways
def test_five_of_six_files_survive_a_double_loss_once_groups_are_used(may_use_rule):
    pool = PlannedPool(FOUR, with_groups=False)
    files = pool.add_new([16] * 36)
    pool.plan(may_use_rule=may_use_rule)
    assert pool.whole_share(files) < 0.1
    pool.with_groups = True
    pool.plan(may_use_rule=may_use_rule)
    assert pool.whole_share(files) == pytest.approx(5 / 6)


@both_ways
@pytest.mark.parametrize(("zones", "domain"), [("", "host"), ("aabb", "zone")])
def test_a_file_is_on_one_disk_in_each_of_two_machines_or_zones(zones, domain, may_use_rule):
    pool = PlannedPool([[4000, 4000], [6000], [3000, 2000, 1000], [8000]], zones)
    files = pool.add_new([30] * 200)
    pool.plan(may_use_rule=may_use_rule)
    first, second = np.array([getattr(node, domain) for node in pool.nodes])[pool.owners()]
    assert (first != second).all()
    assert divided_count(pool, files) == 0
    assert pool.loads().all()


@both_ways
@pytest.mark.usefixtures("any_size")
@pytest.mark.parametrize("level", [0.97, 0.995])
@pytest.mark.parametrize(
    ("shares", "zones", "usable"), [((8, 4, 1), "", 5), ((4, 3, 2, 1), "", 5), ((4, 2, 3, 2), "aabb", 5.5)]
)
def test_a_nearly_full_pool_places_every_copy_and_divides_few_files(shares, zones, usable, level, may_use_rule):
    pool = PlannedPool([[share * 20_000 / usable / level] for share in shares], zones, seed=1)
    files = add_films(pool, 20_000)
    pool.plan(may_use_rule=may_use_rule)
    assert (pool.owners() >= 0).all()
    assert fits(pool)
    assert divided_count(pool, files) <= len(files) // 20


@pytest.mark.usefixtures("any_size")
@pytest.mark.parametrize("room", [1520, 2000])
def test_an_overfull_pool_uses_its_room_and_gives_every_block_a_first_copy(room):
    pool = PlannedPool([[room]] * 4)
    pool.add_new([150] * 40)
    pool.plan()
    assert (pool.owners()[0] >= 0).all()
    assert fits(pool)
    assert pool.loads().sum() >= 0.99 * 4 * room


@pytest.mark.slow
@settings(max_examples=40)
@given(
    st.lists(st.lists(st.integers(0, 500), min_size=1, max_size=3), min_size=1, max_size=5),
    st.sampled_from(["", "aabbb", "abcaa"]),
    st.floats(0.3, 0.5),
)
def test_no_tight_plan_overfills_a_node_or_gives_a_machine_two_copies(machines, zones, level):
    pool = PlannedPool(machines, zones)
    count = int(level * sum(map(sum, machines)))
    add_films(pool, 1 + count // 4, copies=3, priority=1)
    add_films(pool, 1 + count * 3 // 4)
    pool.plan()
    assert fits(pool)
    for host in {node.host for node in pool.nodes}:
        disks = [at for at, node in enumerate(pool.nodes) if node.host == host]
        assert np.isin(pool.owners(), disks).sum(axis=0).max() <= 1


@pytest.mark.usefixtures("any_size")
def test_many_nodes_keep_files_together_and_place_every_copy():
    pool = PlannedPool([[700], [1400], [2100]] * 10)
    files = add_films(pool, 20_000)
    pool.plan()
    assert (pool.owners() >= 0).all()
    assert fits(pool)
    assert divided_count(pool, files) <= len(pool.nodes)


@both_ways
def test_a_file_larger_than_any_node_is_spread_evenly_while_others_stay_together(may_use_rule):
    pool = PlannedPool([[4000]] * 4)
    _, *others = pool.add_new([6680, *[10] * 20])
    pool.plan(may_use_rule=may_use_rule)
    assert pool.loads().sum() == 2 * len(pool.table)
    assert pool.loads().max() < 0.92 * 4000
    assert divided_count(pool, others) == 0


@pytest.mark.parametrize(("leaf_count", "group_count"), [(1, 1), (LEAVES_MAX, 1), (LEAVES_MAX + 1, GROUP_COUNT)])
def test_a_writer_derives_the_same_groups_as_the_table(leaf_count, group_count):
    pool = PlannedPool(FOUR)
    _, keys, _ = pool.add_new([0, leaf_count, 0])
    groups = pool.table.lookup(keys)[0].groups
    assert (groups == groups_of_blocks(keys, group_of_file(np.tile(keys, 2)))).all()
    assert len(np.unique(groups)) == group_count


@pytest.mark.slow
def test_many_small_files_fill_equal_nodes_evenly():
    pool = PlannedPool(FOUR)
    pool.add_new([1] * 20_000)
    pool.plan()
    assert pool.loads() == pytest.approx([10_000] * 4, rel=0.05)


def test_a_block_that_all_files_share_does_not_draw_them_to_the_same_nodes():
    pool = PlannedPool(FOUR)
    own_parts = [pool.new_keys(30) for _ in range(300)]
    pool.add([np.append(keys, np.uint64(1 << 62)) for keys in own_parts])
    pool.plan()
    assert divided_count(pool, own_parts) == 0
    assert pool.loads() == pytest.approx([4500] * 4, rel=0.2)


@pytest.mark.slow
@pytest.mark.parametrize("keeps_versions", [False, True])
@pytest.mark.parametrize("growth", [0, 1], ids=["edited", "appended"])
def test_small_changes_move_few_blocks_on_average(growth, keeps_versions):
    pool, moved, written = PlannedPool(FOUR), 0, 0
    files = [pool.new_keys(32) for _ in range(200)]
    numbers = pool.add(files)
    pool.plan()
    for _ in range(15):
        kept = [keys[:-1] for keys in files]
        before = pool.owners(np.concatenate(kept))
        files = [np.append(keys, pool.new_keys(1 + growth)) for keys in kept]
        old, numbers = numbers, pool.add(files)
        if not keeps_versions:
            pool.table.drop(old)
        pool.plan()
        moved += moved_count(before, pool.owners(np.concatenate(kept)))
        written += 2 * len(files) * (1 + growth)
    assert moved <= 1.5 * written


@pytest.mark.usefixtures("any_size")
def test_the_rule_of_a_roomy_pool_is_reused_and_agrees_with_a_whole_plan():
    pool = PlannedPool(FOUR)
    add_films(pool, 5000, copies=3, priority=2)
    add_films(pool, 5000)
    pool.plan()
    add_films(pool, 20_000)
    assert not pool.plan().is_whole
    by_rule = pool.owners()
    pool.plan(may_use_rule=False)
    assert (pool.owners() == by_rule).all()


@pytest.mark.slow
@pytest.mark.usefixtures("any_size")
def test_the_plan_does_not_depend_on_the_plans_before_it():
    running, restarted = (PlannedPool([[8000], [4000], [1000]]) for _ in range(2))
    files = add_films(running, 4700)
    for _ in range(40):
        files += running.add_new([5])
        running.plan()
    restarted.add(files[::-1])
    restarted.plan()
    assert (running.owners() == restarted.owners()).all()


def test_a_death_moves_only_the_copies_of_the_dead_node():
    pool = PlannedPool(FOUR)
    add_films(pool, 5000)
    pool.plan(may_use_rule=False)
    before, lost_count = pool.owners(), pool.loads()[-1]
    pool.nodes = pool.nodes[:-1]
    pool.plan(may_use_rule=False)
    assert moved_count(before, pool.owners()) == lost_count


def test_a_planner_that_does_not_ask_for_the_sizes_of_groups_keeps_its_rule_as_long_as_before():
    demands = []

    class Released:
        def rule_for(self, nodes, demand):
            demands.append(demand)
            return RendezvousPlanner().rule_for(nodes, demand)

    pool = PlannedPool(FOUR)
    pool.planner = Released()
    for leaf_count in (5001, 1):
        pool.add_new([leaf_count])
        pool.plan()
    assert [demand.group_bytes for demand in demands] == [None]


def test_a_planner_that_predates_groups_can_pass_on_some_of_its_blocks():
    view = make_view([1, 2, 3], make_blocks(1, 100), room=6.0)
    half = {name: getattr(view.blocks, name)[:50] for name in ("keys", "sizes", "copies", "priority")}
    without, with_groups = (
        RendezvousPlanner().plan(replace(view, blocks=replace(blocks, **half)))
        for blocks in (view.blocks, grouped(view.blocks, 5))
    )
    assert (without.owners == with_groups.owners).all()


@both_ways
def test_an_explanation_names_the_group_and_ranks_the_nodes_as_the_plan_does(may_use_rule):
    pool = PlannedPool([[1000]] * 4)
    small, heavy = pool.add_new([20, 200])
    rule = pool.plan(may_use_rule=may_use_rule).rule
    view = View(pool.nodes[0].id, pool.nodes, pool.table.snapshot(with_groups=True).blocks())
    for keys, words in ((small, f"in group {group_of_file(small)}."), (heavy, "spread over all nodes")):
        for block in view.blocks.keys.searchsorted(keys[:10]).tolist():
            text = " ".join((rule.planner if rule else pool.planner).explain(view, block))
            assert words in text
            assert "is full" not in text
