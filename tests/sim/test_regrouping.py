"""A pool that activates file groups moves about half of its copies, and every file keeps its copies meanwhile."""

import asyncio

import pytest
from simulator import liveness
from simulator.simulation import NodeSpec, cluster

from ralnode.api import Health
from ralnode.api.limits import MIB
from ralnode.control.commands.plan_preview import try_planner
from ralnode.engine.cluster.features import FILE_GROUPS
from ralnode.engine.events import FeatureActivated

pytestmark = pytest.mark.slow
FILE_BLOCKS = 8


def scattered_pool(parts, seed, sizes_mib, filling):
    """Return a settled pool without groups whose copies take at least this part of the offered room."""
    c = cluster(seed, [NodeSpec(size * MIB) for size in sizes_mib], parts)
    c.run(15)
    room_bytes = sum(node.engine.me.room_bytes for node in c.up())
    while 2 * len(c.world.published) * FILE_BLOCKS * MIB < filling * room_bytes:
        assert c.add_source(max(c.up(), key=liveness.room_bytes).name, FILE_BLOCKS)
        c.run(3)
    c.settle()
    assert fewest_copies(c, c.up()) == 2
    return c


def files_of(c):
    return [set(c.world.contents.of(root).leaves) for root in c.world.published]


def fewest_copies(c, nodes):
    counts = liveness.copies_of(nodes)
    return min(counts[key] for leaves in files_of(c) for key in leaves)


def part_together(c):
    """Return the part of the files that two machines hold whole."""
    disks, files = [set(node.disk.copies()) for node in c.up()], files_of(c)
    return sum(sum(leaves <= disk for disk in disks) >= 2 for leaves in files) / len(files)


def is_healthy(c):
    return all(node.engine.status(node.now).health is Health.HEALTHY for node in c.up())


@pytest.mark.release(reason="CI regroups a nearly full pool in the next test, and checks the preview on real nodes")
@pytest.mark.parametrize("sizes_mib", [(200, 200, 200, 200), (300, 250, 150, 100)])
def test_a_nearly_full_pool_moves_what_the_preview_says(parts, sizes_mib):
    """The simulator's rule S2 checks at every release that two copies remain."""
    c = scattered_pool(parts, 1, sizes_mib, 0.95)
    assert part_together(c) < 0.1
    before = [set(node.disk.copies()) for node in c.up()]
    trial = asyncio.run(try_planner(c["n0"].engine, c["n0"]._planner, with_groups=True))
    c["n0"].send_event(FeatureActivated(FILE_GROUPS))
    c.settle()
    moved_count = sum(len(set(node.disk.copies()) - held) for node, held in zip(c.up(), before, strict=True))
    assert trial.moved_bytes == moved_count * MIB > trial.total_bytes / 4
    assert fewest_copies(c, c.up()) == 2 and is_healthy(c)
    assert part_together(c) > 0.8


@pytest.mark.parametrize(("filling", "victim"), [pytest.param(0.6, "n2", marks=pytest.mark.release), (0.95, "n0")])
def test_a_machine_that_dies_midway_costs_no_file(parts, filling, victim):
    c = scattered_pool(parts, 2, [200] * 4, filling)
    trial = asyncio.run(try_planner(c["n0"].engine, c["n0"]._planner, with_groups=True))
    counters = c.world.counters
    end = counters["blocks_fetched"] + trial.moved_bytes // MIB
    midway = (counters["blocks_fetched"] + end) // 2
    c["n0"].send_event(FeatureActivated(FILE_GROUPS))
    assert c.clock.run_until_true(lambda: counters["blocks_fetched"] >= midway, 600, look_every_seconds=0.02)
    assert counters["blocks_fetched"] < end and fewest_copies(c, c.up()) == 2
    c.crash(victim)
    c.settle()
    assert fewest_copies(c, c.up()) == (2 if filling < 0.75 else 1)
    c.join(NodeSpec(200 * MIB))
    c["n1"].forget(c[victim])
    c.settle()
    assert fewest_copies(c, c.up()) == 2 and is_healthy(c)
    assert part_together(c) > 0.8
