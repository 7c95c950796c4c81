"""For tests of the block table and of what is built on it."""

import numpy as np

from ralnode.core import blocktable, listing, planning, shards
from ralnode.core.events import PlanComputed
from ralnode.core.placing import outcome_of
from ralnode.core.totals import NO_TOTALS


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
    monkeypatch.setattr(blocktable, "SWEPT_MAX", 2)
    monkeypatch.setattr(blocktable, "SCANNED_ROWS_MAX", rows)
    monkeypatch.setattr(blocktable, "RELEASED_MAX", 2)
    monkeypatch.setattr(listing, "ASKED_FILES_MAX", 2)
    monkeypatch.setattr(planning, "SMALL_POOL_BLOCKS_MAX", rows // 2)
