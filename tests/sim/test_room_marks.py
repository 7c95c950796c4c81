"""A pool that lacks room marks only the entries that may lack a copy."""

import pytest
from simulator.simulation import NodeSpec, cluster

from ralnode.api import Health, Liveness
from ralnode.api.limits import MIB
from ralnode.dag.cid import short_keys
from ralnode.engine.health import copy_census

pytestmark = pytest.mark.slow
PAIR = (NodeSpec(256 * MIB, name="large"), NodeSpec(32 * MIB, name="small"))


@pytest.fixture(autouse=True)
def small_batches(monkeypatch):
    monkeypatch.setattr(copy_census, "_BATCH_KEYS", 16)


@pytest.fixture
def asked(monkeypatch):
    """The keys of all requests that the censuses send."""
    keys = []
    make_request = copy_census.HaveRequest

    def record(batch):
        keys.extend(batch.tolist())
        return make_request(batch)

    monkeypatch.setattr(copy_census, "HaveRequest", record)
    return keys


def with_photos(parts, specs=PAIR):
    c = cluster(1, specs, parts)
    c.run(15)
    assert c.add_source("large", 20, name="photos")
    c.settle()
    return c


def overfilled(parts, specs=PAIR):
    c = with_photos(parts, specs)
    assert c.add_source("large", 60, name="films")
    expect_marks(c, {"films"})
    return c


def entries_with(node, health):
    return {entry.name for entry in node.engine.status(node.now).entries if entry.health is health}


def expect_marks(c, names, within_seconds=45):
    def difference():
        for node in c.up():
            status = node.engine.status(node.now)
            marks = {entry.name: entry.health for entry in status.entries if entry.health is not Health.HEALTHY}
            if marks != dict.fromkeys(names, Health.NO_ROOM) or status.stored_health is not Health.NO_ROOM:
                return f"{node.name} is {status.health} and shows {marks}"
        return ""

    c.run_until(difference, within_seconds, "the marks")


def surplus_of_photos(node):
    table = node.engine.table
    rows, _ = table.lookup(table.leaves_of(node.tree()["photos"]))
    chosen = rows.keys[rows.rank == 0].tolist()
    return next(key for key in node.disk.copies() if short_keys([key])[0] in chosen)


def test_only_the_entry_that_overfilled_the_pool_is_marked_also_after_restarts(parts):
    c = overfilled(parts)
    assert c["small"].engine.table.figures().has_surplus
    for name in ("small", "large"):
        c.crash(name)
        c.restart(name)
        c.run(5)
        expect_marks(c, {"films"})


def test_an_entry_with_one_copy_is_not_marked_although_it_shares_blocks_with_a_marked_one(parts):
    c = with_photos(parts)
    assert c.add_source("large", 60, name="films", first_content=1000)
    assert c.add_source("large", 30, name="scratch", copies=1, first_content=1000)
    expect_marks(c, {"films"})


def test_the_pool_still_lacks_room_when_only_the_trash_lacks_copies(parts):
    c = overfilled(parts)
    assert c["large"].remove("films")
    expect_marks(c, set())
    status = c["large"].engine.status(c["large"].now)
    assert status.findings[0].kind == "no room"
    assert "no room" in status.sentence


def test_a_changed_entry_is_not_healthy_on_the_old_evidence(parts):
    c = overfilled(parts)
    assert c["large"].remove("photos")
    assert c["large"].move("films", "photos")
    for _ in range(50):
        c.run(0.1)
        assert not entries_with(c["large"], Health.HEALTHY)
    expect_marks(c, {"photos"})


def test_the_mark_returns_when_a_surplus_replica_is_found_damaged(parts):
    c = overfilled(parts)
    key = surplus_of_photos(c["small"])
    c["small"].disk.rot(key)
    assert c["small"].serve(key) is None
    expect_marks(c, {"films", "photos"}, within_seconds=10)
    c.run(90)
    assert entries_with(c["large"], Health.NO_ROOM) == {"films", "photos"}


def test_a_replica_that_is_only_cache_after_a_restart_does_not_count(parts):
    c = overfilled(parts)
    key = surplus_of_photos(c["small"])
    c.crash("small")
    c["small"].disk.release([key])
    c["small"].disk.withheld_bytes = 32 * MIB  # no fetch evicts the block
    c.restart("small")
    c.run(20)
    assert c["small"].disk.peek(key)
    expect_marks(c, {"films", "photos"})


def test_the_mark_returns_as_soon_as_a_machine_is_suspected(parts):
    c = overfilled(parts)
    small = c["small"].engine.me.id
    c.crash("small")
    while c["large"].engine.liveness(small) is Liveness.ALIVE:
        c.run(0.05)
    assert not entries_with(c["large"], Health.HEALTHY)


def test_replicas_on_two_disks_of_one_machine_count_as_one(parts):
    c = cluster(1, [NodeSpec(256 * MIB, host="tower")] * 2, parts)
    c.run(15)
    assert c.add_source("n0", 60, name="films")
    assert c.add_source("n0", 2, name="scratch", copies=1)
    c.settle()
    c.join(NodeSpec(32 * MIB, host="pi"))
    c.run(30)
    expect_marks(c, {"films"})


def test_nobody_is_asked_while_the_pool_has_room(parts, asked):
    with_photos(parts).run(90)
    assert not asked


def test_an_unchanged_pool_is_counted_once_a_minute_without_most_blocks_of_marked_entries(parts, asked):
    c = overfilled(parts)
    c.run(30)
    asked.clear()
    for _ in range(62):
        c.run(1)
        assert entries_with(c["large"], Health.HEALTHY) == {"photos"}
    assert 2 * 20 <= len(asked) <= 2 * (20 + 16)
