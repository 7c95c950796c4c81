"""The watchers watched: each rule is broken on purpose once, and must be named."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import numpy as np
import pytest
from simulator.safety import TURN_CALLS_MAX, InvariantError
from simulator.simulated_node import COUNTED_TURNS
from simulator.simulation import Cluster, NodeSpec, cluster
from simulator.world import Parts
from stand_ins.tables import take_plan

from ralnode.api import (
    Address,
    Context,
    GossipOutput,
    Health,
    Held,
    Instant,
    Liveness,
    Member,
    MemberChanged,
    Plan,
    Planner,
    Source,
    View,
)
from ralnode.api.limits import MIB
from ralnode.engine import events as ev
from ralnode.engine.blockmap.block_rows import COPY
from ralnode.engine.cluster.node_records import RECORD
from ralnode.engine.cluster.signed_records import Record, sign, trust
from ralnode.namespace.model.rows import NEVER
from ralnode.testing.fake_identity import FakeIdentity
from ralnode_gossip_swim import Swim, SwimOptions

pytestmark = pytest.mark.slow

FOUR = [NodeSpec(512 * MIB)] * 4


@pytest.fixture
def four(parts: Parts) -> Cluster:
    """Settled, with one source."""
    c = cluster(1, FOUR, parts)
    c.run(15)
    c.add_source("n0", 30, name="film")
    c.settle()
    return c


def film(c: Cluster) -> Source:
    return next(iter(c["n0"].engine.content_set.all()))


def broken(rule: str) -> Any:
    return pytest.raises(InvariantError, match=rf"^{rule} at ")


def test_l6_a_turn_that_takes_too_long_is_noticed(four: Cluster) -> None:
    assert 100 < four.safety.calls_max < TURN_CALLS_MAX // 10
    planned = four["n0"].engine._plan_if_due

    def nothing() -> None: ...

    def slow(*args: Any) -> Any:
        for _ in range(TURN_CALLS_MAX):
            nothing()
        return planned(*args)

    four["n0"].engine._plan_if_due = slow  # type: ignore[method-assign]
    with broken("L6"):
        for _ in range(COUNTED_TURNS):
            four["n0"].send_event(ev.Ticked())


def test_s1_deleting_what_no_user_has_deleted_for_good_is_noticed(four: Cluster) -> None:
    leaves = four.world.contents.of(film(four).root).leaves
    four["n2"].remove("film")
    four.run(10)
    with broken("S1"):
        four.safety.deleting(four["n1"], leaves)


def test_s1_deleting_what_another_file_has_is_noticed(four: Cluster) -> None:
    leaves = four.world.contents.of(film(four).root).leaves
    assert four["n0"].move("film", "book")
    assert four.add_source("n0", 5, name="film", first_content=0)
    four.run(20)
    assert four["n0"].erase("film")
    with broken("S1"):
        four.safety.deleting(four["n1"], leaves[:3])


def test_s1_deleting_the_last_copy_of_a_block_is_noticed(four: Cluster) -> None:
    four.partition(["n1"], ["n0", "n2", "n3"])
    other = four.add_source("n1", 5, name="other")
    assert other is not None
    with broken("S1"):
        four.safety.deleted(four["n1"], four.world.contents.of(other.root).leaves)


def test_s1_a_file_that_only_a_lost_disk_knew_keeps_nothing(parts: Parts) -> None:
    c = cluster(1, FOUR, parts)
    c.run(15)
    c.add_source("n1", 5, name="old", first_content=0)
    c.settle()
    c.partition(["n0"], ["n1", "n2", "n3"])
    assert c.add_source("n0", 5, name="new", first_content=0)
    c.crash("n0", lose_disk=True)
    assert c["n1"].erase("old")
    c.run(10)
    assert not any(len(node.engine.content_set) or node.disk.stored() for node in c.up())


def test_s3_a_disk_above_its_quota_is_noticed(four: Cluster) -> None:
    four["n2"].disk.used_bytes_max = 1
    with broken("S3"):
        four.run(5)


def test_s4_wrong_bytes_on_a_disk_are_noticed(four: Cluster) -> None:
    disk = four["n1"].disk
    disk._blocks[disk.stored()[0]] = b"something else"
    with broken("S4"):
        four.safety.sweep()


def test_s5_claiming_what_is_not_there_is_noticed(four: Cluster) -> None:
    table = four["n1"].engine.table
    table.set_held(table.all_rows().keys, COPY)
    with broken("S5"):
        four.safety.sweep()


def test_s2_releasing_what_others_lack_is_noticed(four: Cluster) -> None:
    node = four["n1"]
    mine = [key for key in four.world.contents.of(film(four).root).leaves if node.disk.held(key) is Held.COPY]
    four.safety.release_decided(node, mine)
    with broken("S2"):
        four.safety.releasing(node, mine)


def test_s10_calling_a_file_safe_that_lacks_copies_is_noticed(four: Cluster) -> None:
    for node in four.up():
        node.disk.release(four.world.contents.of(film(four).root).leaves)  # and no engine knows
    four.safety._sweep_at = 1 << 60  # it would find that first
    with broken("S10"):
        four.run(30)


def test_s10_gives_a_copy_that_is_lost_just_as_the_last_one_is_made_its_own_time(parts: Parts) -> None:
    """The file has long been without all its copies, but the status is only seconds behind."""
    three = cluster(1, 3, parts)
    three.world.timings = replace(three.world.timings, lost_seconds=8.0)  # so that a look falls into that time
    three.run(15)
    three.partition(["n0"], ["n1", "n2"])
    three.add_source("n2", 8, name="film", copies=3)
    three.run(45)
    three.heal()
    leaves = three.world.contents.of(next(iter(three["n2"].engine.content_set.all())).root).leaves
    for _ in range(6000):
        if not three["n0"].disk.has_all(leaves):
            three.run(0.01)
    three["n1"].disk.rot(leaves[0])
    assert three["n1"].serve(leaves[0]) is None
    three.run(7)
    assert three["n1"].engine.status(three.clock.now()).health is Health.HEALTHY
    three.settle()


def test_s6_a_file_that_comes_back_by_itself_is_noticed(four: Cluster) -> None:
    node = four["n3"]
    assert four["n0"].remove("film")
    four.run(30)
    node.disk.table.db.execute("UPDATE rows SET ended = ?, until = ?, shown = name", (NEVER, NEVER))
    with broken("S6"):
        four.safety.named(node, by_user=False)


def test_s6_a_file_that_vanishes_without_an_end_is_noticed(four: Cluster) -> None:
    four["n3"].disk.table.db.execute("DELETE FROM rows")
    with broken("S6"):
        four.safety.named(four["n3"], by_user=False)


def test_s6_a_file_that_nobody_has_written_is_noticed(four: Cluster) -> None:
    four["n3"].disk.table.db.execute("UPDATE rows SET name = 'virus', shown = 'virus', number = 99")
    with broken("S6"):
        four.safety.named(four["n3"], by_user=False)


def test_s6_a_number_that_stands_for_two_versions_is_noticed(four: Cluster) -> None:
    four["n3"].disk.table.db.execute("UPDATE rows SET root = ?", (b"another",))
    with broken("S6"):
        four.safety.named(four["n3"], by_user=False)


def test_s6_a_number_used_for_other_bytes_is_noticed(four: Cluster) -> None:
    node = four["n1"]
    info = replace(node.engine.me, name="somebody else")
    number = trust(node.disk.documents[RECORD + node.id]).number
    forged = sign(node.identity, number, Record(info, 1)).envelope
    with broken("S6"):
        four.safety.saved(node, {RECORD + node.id: forged})


def test_s7_holding_a_live_node_for_dead_is_noticed(four: Cluster) -> None:
    node, other = four["n1"], four["n2"]
    dead = Member(other.id, other.name, other.gossip_address, other.transport_address.port, Liveness.DEAD)
    node.engine._state.membership.changed(dead, node.now)
    with broken("S7"):
        four.run(200)


class SelfishPlanner:
    """Gives everything to the node that plans."""

    name, version = "selfish", 1

    def plan(self, view: View) -> Plan:
        place = [node.id for node in view.nodes].index(view.me)
        return Plan(np.ones(len(view.blocks), np.uint8), np.full((1, len(view.blocks)), place, np.int16))


class GullibleGossip(Swim):
    """Takes every packet for news of a new member."""

    def datagram_received(self, data: bytes, sender: Address, now: Instant) -> list[GossipOutput]:
        if data.startswith(b"believe me"):
            return [MemberChanged(Member(FakeIdentity("nobody").id, "nobody", sender, 1))]
        return super().datagram_received(data, sender, now)


def with_planner(parts: Parts, make: Callable[[], Planner]) -> Parts:
    return Parts(parts.gossip, lambda context: make())


def test_s8_planners_that_disagree_are_noticed(parts: Parts) -> None:
    c = cluster(1, FOUR, with_planner(parts, SelfishPlanner))
    c.add_source("n0", 5)
    with broken("S8"):
        c.run(30)


def test_s9_gossip_that_believes_strangers_is_noticed(parts: Parts) -> None:
    def gullible(context: Context) -> GullibleGossip:
        return GullibleGossip(context, SwimOptions())

    c = cluster(1, FOUR, Parts(gullible, parts.planner))
    c.run(15)
    c.inject("n1", b"junk", Address("10.9.9.9", 9090))
    with broken("S9"):
        c.inject("n1", b"believe me", Address("10.9.9.9", 9090))


def test_l1_a_node_that_hears_nothing_is_noticed(four: Cluster) -> None:
    deaf = four["n2"]
    hears = deaf.send_event
    deaf.send_event = lambda event: hears(event) if isinstance(event, ev.Ticked) else None  # type: ignore[method-assign]
    with broken("L1"):
        four.settle()


@pytest.mark.release(reason="CI keeps the simulator's other checks of itself")
def test_l2_a_node_that_fetches_nothing_is_noticed(parts: Parts) -> None:
    c = cluster(1, FOUR, parts)
    c.run(15)
    c["n1"].fetches._begin = lambda effect: None  # type: ignore[method-assign]
    c.add_source("n0", 60, name="film")
    with broken("L2"):
        c.settle()


def test_l3_blocks_that_move_for_no_reason_are_noticed(four: Cluster) -> None:
    node, table = four["n2"], four["n2"].engine.table

    def want_everything() -> None:
        take_plan(table, Plan(np.ones(len(table), np.uint8)))
        node.engine._state.fetcher.retry_now()
        node.send_event(ev.UsageMeasured(node.disk.usage()))

    assert (table.all_rows().held != COPY).any()
    node.later(50, want_everything)
    with broken("L3"):
        four.settle()


@pytest.mark.release(reason="CI keeps the simulator's other checks of itself")
def test_l4_a_node_that_gives_nothing_back_is_noticed(four: Cluster) -> None:
    for node in four.up():
        node.engine._state.releaser.begin = lambda *args, **options: []  # type: ignore[method-assign]
    four["n1"].drain()
    with broken("L4"):
        four.settle()


def test_a_planner_that_fails_leaves_the_cluster_alive(parts: Parts) -> None:
    class Failing:
        name, version = "failing", 1

        def plan(self, view: View) -> Plan:
            raise ZeroDivisionError("it divides by zero")

    c = cluster(1, FOUR, with_planner(parts, Failing))
    c.run(30)
    assert any("divides by zero" in line.text for line in c["n0"].engine.events)


def test_l1_tables_that_differ_are_noticed(four: Cluster) -> None:
    four["n2"].names.pull = lambda effect: None  # type: ignore[method-assign]
    four["n0"].remove("film")
    with broken("L1"):
        four.settle()


def test_what_was_answered_outlives_a_crash(parts: Parts) -> None:
    c = cluster(1, FOUR, parts)
    c.run(15)
    c.add_source("n0", 5, name="in time")
    c.crash("n0")
    c.run(5)
    c.restart("n0")
    assert list(c["n0"].tree()) == list(c["n0"].engine.content_set.entries) == ["in time"]
    c.settle()


def test_a_crashed_node_neither_speaks_nor_hears(four: Cluster) -> None:
    four.crash("n1")
    before = four.network.counters["sent"]
    run, events = four["n1"].run, four.safety.event_count
    four["n1"].send_event(ev.Ticked())
    assert (four["n1"].run, four.safety.event_count) == (run, events)
    assert four.network.counters["sent"] == before
