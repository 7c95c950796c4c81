"""Simulated pools that use file groups, planned as a whole and, with low limits, by rule."""

from random import Random

import pytest
from simulator.chaos_schedule import ChaosSchedule
from simulator.simulation import cluster
from stand_ins.tables import shrink_limits

from ralnode.engine.blockmap.block_rows import COPY
from ralnode.engine.cluster.features import FILE_GROUPS
from ralnode.engine.events import FeatureActivated


@pytest.fixture(autouse=True, params=["small", "large"])
def _limits(request, monkeypatch):
    if request.param == "large":
        shrink_limits(monkeypatch, 16)


def grouped_cluster(seed, node_count, parts):
    c = cluster(seed, node_count, parts)
    c["n0"].send_event(FeatureActivated(FILE_GROUPS))
    c.settle()
    assert all(node.engine.active_plan.demand.has_groups for node in c.up())
    return c


@pytest.mark.slow
def test_each_file_is_whole_on_two_nodes_also_after_a_restart(parts):
    c = grouped_cluster(1, 4, parts)
    sources = [c.add_source("n0", 12, name=f"film {number}") for number in range(5)]
    c.settle()
    c.crash("n1")
    c.restart("n1")
    c.settle()
    for source in sources:
        tables = [node.engine.table for node in c.up()]
        counts = [(table.held_of(table.leaves_of(source.root)) == COPY).sum() for table in tables]
        assert sorted(counts) == [0, 0, 12, 12]


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.release) for seed in range(1, 12))])
def test_after_mixed_accidents_all_is_well(seed, parts):
    c = grouped_cluster(seed, 4 - seed % 3, parts)
    c.add_source("n0", 60)
    ChaosSchedule(c, Random(seed)).play(20)
    c.settle()
