"""Two machines that run with one key: the later one ends if it has nothing of its own, everybody is told, and nobody else is ever taken for a copy."""

from dataclasses import replace

import pytest
from simulator.simulation import Cluster, NodeSpec, cluster
from simulator.world import Parts

from ralnode.api.limits import MIB

SEEDS = [1, 2, 3]
HOUR_MS = 3_600_000
EQUAL = [NodeSpec(512 * MIB)] * 4

pytestmark = pytest.mark.slow


@pytest.fixture(params=SEEDS)
def four(request: pytest.FixtureRequest, parts: Parts) -> Cluster:
    """Four nodes that have met and share a source, and have run for longer than a copy that is started now."""
    c = cluster(request.param, EQUAL, parts)
    c.run(100)
    c.add_source("n1", 40, name="film")
    c.settle()
    return c


def warned(c: Cluster) -> dict[str, list[str]]:
    """By node the names of those that its status warns of."""
    return {node.name: [n.name for n in node.engine.status(node.now).nodes if n.warning] for node in c.up()}


@pytest.mark.release_cases(spare=1)
def test_the_copy_of_a_disk_stops_within_seconds_and_every_status_says_it(four: Cluster) -> None:
    copy = four.copy_of("n1")
    four.run(5)
    assert not copy.is_up
    assert four["n1"].is_up
    four.run(10)
    assert warned(four) == {name: ["n1"] for name in four.nodes}
    four.settle()


@pytest.mark.release_cases(spare=1)
@pytest.mark.parametrize("skew_ms", [-HOUR_MS, HOUR_MS])
def test_the_copy_stops_whatever_its_wall_clock_says(four: Cluster, skew_ms: int) -> None:
    """A machine without a clock chip starts in the past."""
    copy = four.copy_of("n1", skew_ms=skew_ms)
    four.run(10)
    assert not copy.is_up
    assert four["n1"].is_up


@pytest.mark.release(reason="it searches more inputs and orders of events than CI's samples")
def test_of_two_that_were_switched_on_together_none_stops_and_every_status_says_it(four: Cluster) -> None:
    """After a power cut: which one was first says nothing about whose disk is the copy."""
    four.crash("n1")
    copy = four.copy_of("n1")
    four.run(5)
    four.restart("n1")
    four.run(300)
    assert copy.is_up
    assert four["n1"].is_up
    assert warned(four) == {name: ["n1"] for name in four.nodes}
    told = [line.text for line in four["n1"].engine.events]
    for what in ("runs as this same node", "know newer records"):
        assert len([text for text in told if what in text]) == 1, "said once"


@pytest.mark.release(reason="it is expensive, no data or access depends on it, and CI tests the feature")
def test_the_copy_of_an_old_disk_finds_the_node_that_has_moved_since(four: Cluster) -> None:
    node = four["n1"]
    older = node.disk.state()
    four.crash("n1")
    four.move("n1")
    four.restart("n1")
    four.run(100)
    copy = four.copy_of("n1", known=[four["n0"].transport_address], state=older)
    four.run(15)
    assert not copy.is_up
    assert node.is_up
    four.settle()


@pytest.mark.release_cases(spare=1)
def test_a_copy_that_ran_alone_stops_when_the_two_can_meet(four: Cluster) -> None:
    four.crash("n1")
    copy = four.copy_of("n1")
    four.run(100)
    assert copy.is_up, "alone it is simply the node, as after a restore"
    four.restart("n1")
    four.run(20)
    assert copy.is_up, "it was there first"
    assert not four["n1"].is_up
    assert four.world.counters["gave up"] == 1


@pytest.mark.release_cases(spare=1)
def test_two_that_cannot_reach_each_other_are_warned_by_the_others(four: Cluster) -> None:
    copy = four.copy_of("n1", known=[four["n0"].transport_address])
    four.network.cut(copy.gossip_address, four["n1"].gossip_address, both=True)
    for _ in range(4):
        four.world.fault()
        four.run(60)
    assert copy.is_up
    assert warned(four)["n0"] == ["n1"]


@pytest.mark.release_cases(spare=1)
def test_restarts_and_new_addresses_are_no_copies(four: Cluster) -> None:
    for round_ in range(6):
        name = f"n{round_ % 3}"
        four.crash(name)
        four.run((0.0, 0.5, 20.0)[round_ % 3])
        if round_ % 2:
            four.move(name)
        four.restart(name)
        four.run(10)
    assert not four.world.counters["gave up"]
    assert not any(warned(four).values())
    four.settle()


@pytest.mark.release_cases(spare=1)
def test_two_nodes_that_swap_their_addresses_are_no_copies(four: Cluster) -> None:
    one, other = four["n0"], four["n1"]
    four.crash("n0")
    four.crash("n1")
    one.take_address(2)
    other.take_address(1)
    four.world.machines.update({one.transport_address: one, other.transport_address: other})
    four.restart("n0")
    four.restart("n1")
    four.settle()
    assert not four.world.counters["gave up"]
    assert not any(warned(four).values())


@pytest.mark.release_cases(spare=1)
def test_a_node_restored_from_an_older_disk_is_no_copy_while_the_old_one_is_off(four: Cluster) -> None:
    older = four["n1"].disk.state()
    four.add_source("n1", 10, name="book")
    four.settle()
    four.crash("n1")
    four["n1"].life += 1
    four["n1"].disk.restore(older)
    four.move("n1")
    four.restart("n1")
    four.settle()
    assert not four.world.counters["gave up"]
    assert not any(warned(four).values())


def test_a_wrong_clock_is_named_beside_a_copied_disk(parts: Parts) -> None:
    c = cluster(1, 3, parts)
    c.run(15)
    node = c["n0"]
    node.skew_ms = 3_600_000
    node.engine._state.me = replace(node.engine.me, copied_unix_ms=node.now.unix_ms)
    c.run(30)
    warning = next(each.warning for each in node.engine.status(node.now).nodes if each.is_me)
    assert "a copy of its disk" in warning and "its clock is" in warning
