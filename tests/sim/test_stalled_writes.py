"""A write that stalls on a full node ends the grace period of an offline node, but only where that makes room."""

import pytest
from simulator.simulation import NodeSpec, cluster

from ralnode.api.limits import MIB
from ralnode.engine.events import RoomAwaited
from ralnode.engine.options import EngineOptions

pytestmark = pytest.mark.slow


def pool_without_dan(parts, **sizes_mib):
    specs = [NodeSpec(size_mib * MIB, name=name) for name, size_mib in (sizes_mib | {"dan": 400}).items()]
    pool = cluster(1, specs, parts, options=EngineOptions())
    pool.run(15)
    pool.add_source("dan", 30)
    pool.settle()
    pool.crash("dan")
    pool.run(15)
    return pool


def planning_with_dan(pool):
    return [node.engine.me.name for node in pool.up() if pool["dan"].id in node.engine.active_plan.holders]


def test_all_nodes_plan_without_the_offline_one_and_its_next_reboot_moves_nothing(parts):
    pool = pool_without_dan(parts, ann=100, bob=400, cat=400)
    pool["ann"].send_event(RoomAwaited(stalled_seconds=3))
    pool.run(4)
    assert planning_with_dan(pool) == []
    pool.restart("dan")
    pool.settle()
    pool.crash("dan")
    pool.run(20)
    assert planning_with_dan(pool) == ["ann", "bob", "cat"]


@pytest.mark.parametrize(
    ("sizes_mib", "stalled_seconds"),
    [
        pytest.param({"ann": 100, "bob": 400, "cat": 400}, 1, id="blocks still move"),
        pytest.param({"ann": 100, "bob": 400}, 30, id="too few machines could confirm"),
        pytest.param({"ann": 20, "bob": 20, "cat": 20}, 30, id="the online machines lack room"),
    ],
)
def test_the_grace_period_goes_on(parts, sizes_mib, stalled_seconds):
    pool = pool_without_dan(parts, **sizes_mib)
    pool["ann"].send_event(RoomAwaited(stalled_seconds))
    pool.run(4)
    assert planning_with_dan(pool) == list(sizes_mib)
