"""Full nodes make progress. `Cluster.settle` checks that each reaches its share (L5) and keeps nothing erased (L6)."""

from random import Random

import pytest
from pools.status_words import words_of
from simulator import liveness
from simulator.simulation import NodeSpec, cluster

from ralnode.api import Health, Held
from ralnode.api.limits import MIB
from ralnode.engine.placement.space_offer import SWAP_BYTES_MIN

pytestmark = pytest.mark.slow
WITHHELD_BYTES = 3 * MIB
"""The room that a real store keeps for compaction and state, and that its usage shows as free."""


@pytest.mark.parametrize("capacity_bytes", [60 * MIB, 20 * MIB], ids=["full", "beyond its capacity"])
def test_a_node_that_returns_full_to_a_new_file_reaches_its_share(parts, capacity_bytes):
    c = cluster(1, [NodeSpec(256 * MIB)] * 2, parts)
    c.run(15)
    c.add_source("n0", 60)
    c.settle()
    c.crash("n1")
    c["n1"].disk.set_capacity(capacity_bytes)
    c.join(NodeSpec(256 * MIB))
    c.add_source("n0", 2)
    c.run(60)
    c.restart("n1")
    c.settle()
    assert c["n1"].disk.used_bytes <= capacity_bytes
    assert c["n1"].engine.status(c["n1"].now).health is Health.HEALTHY


def test_a_node_beyond_its_capacity_frees_an_erased_file(parts):
    c = cluster(1, [NodeSpec(256 * MIB)] * 2, parts)
    c.run(15)
    c.add_source("n0", 60, name="film")
    c.settle()
    c["n1"].resize(20 * MIB)
    c.add_source("n0", 2)
    c.run(10)
    assert c["n0"].erase("film")
    c.settle()
    assert c["n1"].disk.used_bytes < 3 * MIB


def test_full_nodes_exchange_blocks_without_pausing_or_saying_that_there_is_no_room(parts):
    c = cluster(1, [NodeSpec(100 * MIB)] * 4, parts)
    for node in c.nodes.values():
        node.disk.withheld_bytes = WITHHELD_BYTES
    c.run(45)
    for node in c.up():  # the plan wants three quarters of each file on the other nodes
        assert c.add_source(node.name, 91, copies=1)
    c.run(5)
    seen = set()

    def unsettled():
        seen.update(node.engine.status(node.now).health for node in c.up())
        return liveness.off_share(c.world, c.up())

    c.run_until(unsettled, 120, "the exchange")
    assert Health.NO_ROOM not in seen


@pytest.mark.parametrize("seed", [3, *(pytest.param(seed, marks=pytest.mark.release) for seed in range(4, 20))])
def test_tight_pools_settle_after_outages_and_new_capacities(parts, seed):
    rng = Random(seed)
    c = cluster(seed, [NodeSpec(rng.choice((40, 60, 100)) * MIB) for _ in range(rng.choice((3, 4)))], parts)
    for node in c.nodes.values():
        node.disk.withheld_bytes = WITHHELD_BYTES
    c.run(15)
    for _ in range(3):
        absent = rng.choice(c.up())
        c.crash(absent.name)
        for _ in range(4):
            c.add_source(rng.choice(c.up()).name, rng.choice((1, 2, 7, 15)))
            c.run(rng.choice((1, 30)))
        if paths := sorted(c.up()[0].tree()):
            c.up()[0].erase(rng.choice(paths))
        absent.disk.set_capacity(rng.choice((20, 40, 100)) * MIB)
        c.restart(absent.name)
        c.run(rng.choice((1, 30)))
    c.settle()


def test_steady_writes_do_not_hide_that_copies_lack_room_until_a_machine_is_switched_on(parts):
    c = cluster(1, [NodeSpec(256 * MIB), NodeSpec(32 * MIB), NodeSpec(256 * MIB, name="nas")], parts)
    c.run(15)
    c.add_source("n0", 60)
    c.settle()
    c.crash("nas")
    sentences = set()
    for _ in range(20):
        assert c.add_source("n0", 1, block_bytes=1000)
        for _ in range(20):
            c.run(0.25)
            status = c["n0"].engine.status(c["n0"].now)
            sentences |= {words_of(status)} if status.health is Health.NO_ROOM else set()
    assert sentences
    assert all("Switch on nas" in sentence for sentence in sentences)


def test_a_full_node_whose_surplus_has_nowhere_to_go_is_not_said_to_be_copying(parts):
    c = cluster(1, [NodeSpec(256 * MIB), NodeSpec(32 * MIB)], parts)
    c.run(15)
    for _ in range(2):  # the second file changes the share of n1, which cannot release the only second copies
        c.add_source("n0", 60)
        c.run(30)
    c.crash("n1")
    c.restart("n1")
    c.run(30)
    figures = c["n1"].engine.table.figures()
    assert figures.has_surplus and figures.missing_bytes
    seen = set()
    for _ in range(10):
        assert c.add_source("n0", 1)
        c.run(5)
        seen.add((c["n1"].engine.me.activity, c["n0"].engine.status(c["n0"].now).health))
    assert seen == {("full", Health.NO_ROOM)}


def test_a_repair_without_room_for_all_copies_leaves_the_reserve_to_writes(parts):
    c = cluster(1, [NodeSpec(150 * MIB), NodeSpec(210 * MIB), NodeSpec(180 * MIB, name="desktop")], parts)
    c.run(15)
    for _ in range(20):
        assert c.add_source("n0", 10)
        c.run(10)
    c.settle()
    c.crash("desktop")
    c.run(120)
    for node in c.up():
        free_bytes = node.disk.capacity_bytes - node.disk.used_bytes + node.disk.cache_bytes
        assert SWAP_BYTES_MIN <= free_bytes < 3 * SWAP_BYTES_MIN
    c.restart("desktop")
    c.settle()


def test_a_repair_that_spares_the_reserve_copies_files_with_a_priority_first(parts):
    c = cluster(1, [NodeSpec(size * MIB) for size in (100, 140, 120, 120)], parts)
    c.run(15)
    for number in range(6):
        assert c.add_source(f"n{number % 4}", 20)
        c.run(8)
    leaves = []
    for number in range(7):
        source = c.add_source(f"n{number % 4}", 10, priority=5)
        leaves += c.world.contents.of(source.root).leaves
        c.run(8)
    c.run(30)
    c.crash("n3")
    c.run(120)
    assert {sum(node.disk.held(key) is Held.COPY for node in c.up()) for key in leaves} == {2}


def test_a_laptops_file_with_a_priority_may_take_the_reserve_that_a_repair_has_left(parts):
    specs = [NodeSpec(size * MIB) for size in (100, 140, 120, 120)]
    c = cluster(1, [*specs, NodeSpec(100 * MIB, name="laptop", is_laptop=True)], parts)
    c.run(15)
    for number in range(10):
        assert c.add_source(f"n{number % 4}", 20)
        c.run(8)
    c.run(30)
    c.crash("n3")
    c.run(120)
    source = c.add_source("laptop", 3, priority=5)
    c.run(60)
    storing = [node for node in c.up() if node.name != "laptop"]
    for key in c.world.contents.of(source.root).leaves:
        assert any(node.disk.held(key) is Held.COPY for node in storing)
