"""For tests of the block table and of what is built on it."""

import numpy as np

from ralnode.engine.blockmap import block_table, dag_indexer, shards
from ralnode.engine.events import PlanComputed
from ralnode.engine.placement import plan_scheduler
from ralnode.engine.placement.plan_computation import outcome_of
from ralnode.engine.placement.plan_totals import NO_TOTALS


def take_plan(table, plan, totals=NO_TOTALS):
    """Put a plan for all blocks, in the order of their keys, in force."""
    snapshot = table.snapshot()
    table.take_plan(snapshot.version, snapshot.divide(snapshot.blocks(), plan), totals, is_whole=True)


def computed(compute, plan):
    """Answer a `ComputePlan` with this plan."""
    return PlanComputed(compute.epoch, outcome_of(compute.task.snapshot, compute.view, plan, NO_TOTALS), 0.01)


def drop(table, root, *, is_erased=False):
    table.drop(table.roots.numbers_of([root]), is_erased=is_erased)


def missing_keys(table):
    rows = table.all_rows()
    return rows.keys[rows.are_missing]


def keys(*numbers):
    return np.array(numbers, np.uint64)


def shrink_limits(monkeypatch, rows=8):
    """Make a pool of a few dozen blocks take the paths of one with millions."""
    monkeypatch.setattr(shards, "SHARD_ROWS_MAX", rows)
    monkeypatch.setattr(shards, "RECENT_ROWS_MAX", rows // 4)
    monkeypatch.setattr(shards, "_BULK_ROWS_MAX", rows // 2)
    monkeypatch.setattr(block_table, "SWEPT_MAX", 2)
    monkeypatch.setattr(block_table, "SCANNED_ROWS_MAX", rows)
    monkeypatch.setattr(block_table, "RELEASED_MAX", 2)
    monkeypatch.setattr(dag_indexer, "ASKED_FILES_MAX", 2)
    monkeypatch.setattr(plan_scheduler, "SMALL_POOL_BLOCKS_MAX", rows // 2)
