"""A node that joins a large pool plans while it lists files. The plan must not put the block table in memory twice."""

import tracemalloc

import numpy as np
import pytest
from stand_ins.tables import shrink_limits

from ralnode.api import PlanNode, Source, View
from ralnode.engine.blockmap.block_lists import Leaves
from ralnode.engine.blockmap.block_rows import NO_ROWS
from ralnode.engine.blockmap.block_table import BlockTable
from ralnode.engine.placement.plan_computation import Task, place
from ralnode_planner_rendezvous.planner import RendezvousPlanner

pytestmark = pytest.mark.slow

SHARD_ROWS = 16_384
FILE_BLOCKS = 4000
FILE_COUNT = 50


def add_file(table, number):
    keys = np.sort(np.random.default_rng(number).integers(0, 2**64, FILE_BLOCKS, np.uint64))
    leaves = Leaves(keys, np.full(FILE_BLOCKS, 1000, np.uint32))
    table.put(Source(b"%d" % number, "file", 1, FILE_BLOCKS, 1, 1, 1, 2), leaves, np.zeros(FILE_BLOCKS, np.uint8))


@pytest.fixture
def table(monkeypatch):
    shrink_limits(monkeypatch, SHARD_ROWS)
    table = BlockTable()
    for number in range(FILE_COUNT):
        add_file(table, number)
    while not table.is_tidy:
        table.tidy()
    return table


def test_a_snapshot_shares_the_main_shards_with_a_table_that_goes_on_growing(table):
    snapshot = table.snapshot(with_groups=True)
    table.is_lent = True
    add_file(table, FILE_COUNT)
    main_shards = table.parts()[:-1]
    assert len(main_shards) > 10
    for (lent, _), rows in zip(snapshot.shards[:-1], main_shards, strict=True):
        seen = lent.blocks_for(snapshot.demand)
        assert np.shares_memory(seen.keys, rows.keys)
        assert np.shares_memory(seen.groups, rows.groups)
        assert np.shares_memory(lent.files, rows.files)


def test_a_plan_by_rule_holds_less_than_two_bytes_for_each_block(table):
    nodes = tuple(PlanNode(bytes([number]) * 32, 1 << 40) for number in range(3))
    view = View(nodes[0].id, nodes, NO_ROWS.blocks, ())

    def plan():
        task = Task(table.snapshot(with_groups=True), may_use_rule=True)
        return place(RendezvousPlanner(), view, task, lambda planner, asked: planner.plan(asked))

    plan()  # The first plan also imports modules.
    tracemalloc.start()
    try:
        outcome = plan()
        held_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert outcome.rule is not None
    assert held_bytes < 2 * len(table)
