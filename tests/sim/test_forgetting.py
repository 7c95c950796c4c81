"""A user forgets a dead node: everybody plans without it at once, and whoever was forgotten wrongly is a member again."""

import pytest
from simulator import liveness
from simulator.simulation import Cluster, cluster
from simulator.world import Parts

from ralnode.engine.options import EngineOptions

LONG_GRACE = EngineOptions(repair_grace_seconds=3600.0, repair_grace_last_copy_seconds=3600.0)

pytestmark = pytest.mark.slow


def known(c: Cluster, node: str) -> list[str]:
    return [info.name for info in c[node].engine.nodes()]


def five(parts: Parts) -> Cluster:
    c = cluster(1, 5, parts, options=LONG_GRACE)
    c.run(15)
    c.add_source("n0", 60, name="film")
    c.settle()
    return c


def test_what_a_forgotten_node_had_is_copied_without_waiting(parts: Parts) -> None:
    c = five(parts)
    c.crash("n4", lose_disk=True)
    c.run(60)
    assert liveness.copies_missing(c.world, c.up()), "the grace is an hour"
    c["n0"].forget(c["n4"])
    c.run_until(lambda: liveness.copies_missing(c.world, c.up()), 60, "L2")
    assert all(known(c, node.name) == ["n0", "n1", "n2", "n3"] for node in c.up())


def test_a_node_forgotten_while_it_was_only_out_of_reach_is_a_member_again(parts: Parts) -> None:
    c = five(parts)
    moved = c.world.counters["blocks_fetched"]
    c.partition(["n0", "n1", "n2"], ["n3", "n4"])
    c.run(60)
    c["n0"].forget(c["n4"])
    c["n4"].forget(c["n0"])
    c.run(30)
    assert known(c, "n1") == ["n0", "n1", "n2", "n3"]
    assert known(c, "n3") == ["n1", "n2", "n3", "n4"]
    c.settle()
    assert all(known(c, node.name) == ["n0", "n1", "n2", "n3", "n4"] for node in c.up())
    assert c.world.counters["blocks_fetched"] > moved, "both sides had made up for what they missed"


def test_a_forgotten_node_that_is_started_again_brings_its_blocks(parts: Parts) -> None:
    c = five(parts)
    c.crash("n4")
    c.run(60)
    c["n0"].forget(c["n4"])
    c.run(60)
    moved = c.world.counters["blocks_fetched"]
    c.restart("n4")
    c.settle()
    assert all(known(c, node.name) == ["n0", "n1", "n2", "n3", "n4"] for node in c.up())
    assert c["n4"].engine.table.figures().copy_bytes
    assert c.world.counters["blocks_fetched"] == moved, "they are copies again"
