"""A write waits for room for as long as blocks move. Once nothing moves, it is refused with the true remedy."""

import asyncio
import os

import pytest
from pools.home_nodes import Home, add, know_each_other
from waits import NEVER_SECONDS, until

from ralnode.api import StorageFullError, Usage
from ralnode.api.limits import MIB
from ralnode.core.limits import ROOM_SECONDS
from ralnode.dag.build import make_leaf
from ralnode.dag.profile import V1_2025
from ralnode.files.write import room_queue
from ralnode.files.write.stalls import StallClock
from ralnode.namespace.write.add_rules import AddTarget

QUICK = {"node.repair_grace": "2s", "node.repair_grace_last_copy": "1s"}
PATIENT = {"node.repair_grace": "1h", "node.repair_grace_last_copy": "1h"}


def test_the_limit_leaves_time_to_answer_within_a_minute():
    assert room_queue._STALL_SECONDS + 20 * ROOM_SECONDS < 60


@pytest.mark.parametrize(
    ("samples", "has_moved"),
    [
        pytest.param([(20, 0), (19, 0)], True, id="room is freed"),
        pytest.param([(22, 0), (20, 0)], False, id="room is taken and given back"),
        pytest.param([(20, 9), (20, 8)], True, id="the peers work off a backlog"),
        pytest.param([(20, 9), (20, 9)], False, id="the backlog stands still"),
        pytest.param([(20, 1), (20, 0)], False, id="the peers take a small write of another machine"),
    ],
)
def test_only_room_that_comes_nearer_counts_as_progress(samples, has_moved):
    clock = StallClock()
    clock.begin(Usage(30 * MIB, 20 * MIB))
    for now_seconds, (used_mib, backlog_mib) in enumerate(samples):
        clock.observe(Usage(30 * MIB, used_mib * MIB), backlog_mib * MIB, now_seconds)
    assert (clock.moved_at >= 0) is has_moved


async def write(node, name, size_mib):
    async with await node.writes.begin(AddTarget(name)) as transaction:
        for _ in range(size_mib):
            await transaction.put([make_leaf(V1_2025, os.urandom(MIB))[1]])


@pytest.mark.slow
async def test_a_full_machine_passes_a_write_on_without_waiting_for_any_timer(start_pool, monkeypatch):
    monkeypatch.setattr("ralnode.engine.engine._SETTLING_SECONDS", NEVER_SECONDS)
    monkeypatch.setattr("ralnode.engine.replication.release._PAUSE_SECONDS", (NEVER_SECONDS,))
    (small,) = await start_pool("small", capacity="25 MB")
    await start_pool("attic", "cellar", capacity="200 MB")
    await until(lambda: len(small.engine.active_plan.holders) == 3)
    await add(small, small.data.path.parent / "film", 45 * MIB)
    assert (await small.tree.stat("film")).size_bytes == 45 * MIB


async def give_a_share(writer, holder, observer, folder):
    """Store a file on `holder`, since a node without replicas leaves the plan as soon as it is offline."""
    await add(writer, folder / "letter", 1000, copies=3)
    await until(lambda: all(node.engine.node(holder.engine.me.id).copy_bytes for node in (writer, observer)))


@pytest.mark.slow
@pytest.mark.parametrize("is_laptop", [False, True], ids=["storing machine", "laptop"])
async def test_a_full_machine_passes_a_write_on_to_the_online_machines_within_the_grace_period(
    tmp_path, monkeypatch, is_laptop
):
    monkeypatch.setattr("ralnode.engine.engine._SETTLING_SECONDS", 0.5)
    home = Home(tmp_path)
    async with (
        home.node("attic", "300 MB", **PATIENT) as attic,
        home.node("garage", "300 MB", **PATIENT) as garage,
        home.node("small", "20 MB", **PATIENT) as small,
    ):
        async with home.node("cellar", "300 MB", **PATIENT) as cellar:
            await until(lambda: know_each_other(attic, garage, small, cellar) and len(small.engine.nodes()) == 4)
            if is_laptop:
                await small.admin.set_laptop(True, one_copy=False)
            await add(attic, tmp_path / "letter", 1000, copies=3 if is_laptop else 4)
            await until(
                lambda: all(node.engine.node(cellar.engine.me.id).copy_bytes for node in (attic, garage, small))
            )
        await until(lambda: len(small.engine.live()) == 3)
        await add(small, tmp_path / "film", 45 * MIB)
        assert (await small.tree.stat("film")).size_bytes == 45 * MIB
        await until(lambda: attic.engine.active_plan.digest == small.engine.active_plan.digest)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("is_laptop", "grace"),
    [(True, QUICK), (True, PATIENT), (False, QUICK)],
    ids=["laptop", "laptop within the grace period", "storing machine"],
)
async def test_writes_that_wait_for_a_machine_that_is_off_are_refused_together_and_name_it(
    tmp_path, monkeypatch, is_laptop, grace
):
    monkeypatch.setattr("ralnode.engine.engine._SETTLING_SECONDS", 0.5)
    home = Home(tmp_path)
    async with home.node("attic", "300 MB", **grace) as attic, home.node("small", "20 MB", **grace) as small:
        async with home.node("cellar", "300 MB", **grace) as cellar:
            await until(lambda: know_each_other(attic, small, cellar) and len(small.engine.nodes()) == 3)
            if is_laptop:
                await small.admin.set_laptop(True, one_copy=False)
            await give_a_share(attic, cellar, small, tmp_path)
        await until(lambda: len(small.engine.live()) == 2)
        with monkeypatch.context() as patch:
            patch.setattr(room_queue, "_STALL_SECONDS", 3.0)
            patch.setattr(room_queue, "_WAIT_SECONDS_MAX", float("inf"))
            writes = asyncio.gather(*(write(small, f"film {n}", 30) for n in range(3)), return_exceptions=True)
            await until(writes.done)
        for error in writes.result():
            assert isinstance(error, StorageFullError)
            assert "Switch on cellar" in str(error)
        async with home.node("cellar", "300 MB", **grace) as cellar:
            await until(lambda: know_each_other(attic, small, cellar) and not small.writes.spiller.has_leftovers())
            await add(small, tmp_path / "film", 30 * MIB)


@pytest.mark.slow
async def test_the_parts_of_a_refused_write_are_erased_although_a_planned_machine_is_off(tmp_path, monkeypatch):
    monkeypatch.setattr(room_queue, "_STALL_SECONDS", 3.0)
    home = Home(tmp_path)
    async with home.node("attic", **PATIENT) as attic, home.node("small", "20 MB", **PATIENT) as small:
        async with home.node("cellar", **PATIENT) as cellar:
            await until(lambda: know_each_other(attic, small, cellar) and len(small.engine.active_plan.holders) == 3)
            await give_a_share(attic, cellar, small, tmp_path)
        await until(lambda: len(small.engine.live()) == 2)
        with pytest.raises(StorageFullError, match="small is full, and cannot hand its files over while cellar is off"):
            await write(small, "film", 30)
        await until(lambda: not small.engine.content_set.parts())


@pytest.mark.slow
async def test_a_write_does_not_wait_again_for_the_machine_that_has_just_failed_another(tmp_path, monkeypatch):
    monkeypatch.setattr(room_queue, "_STALL_SECONDS", 3.0)
    home = Home(tmp_path)
    async with home.node("attic", **PATIENT) as attic, home.node("small", "20 MB", **PATIENT) as small:
        async with home.node("cellar", **PATIENT) as cellar:
            await until(lambda: know_each_other(attic, small, cellar) and len(small.engine.active_plan.holders) == 3)
            await give_a_share(attic, cellar, small, tmp_path)
        await until(lambda: len(small.engine.live()) == 2)
        with pytest.raises(StorageFullError, match="Switch on cellar"):
            await write(small, "first", 30)
        monkeypatch.setattr(room_queue, "_STALL_SECONDS", float("inf"))
        second = asyncio.gather(write(small, "second", 30), return_exceptions=True)
        await until(second.done)
        assert "Switch on cellar" in str(second.result()[0])
