"""Real nodes that are filled until they refuse, and then freed and enlarged by the advice that they print."""

import asyncio
import os
import re
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from pkgutil import resolve_name
from types import SimpleNamespace

import pytest
from pools.home_nodes import Home, know_each_other, whole
from waits import until

from ralnode.api import Content, Health, StorageFullError
from ralnode.files.write.room_outlook import RoomOutlook
from ralnode.util.quantities import parse_size

pytestmark = pytest.mark.slow
MB = 1_000_000


@pytest.fixture(autouse=True)
def short_waits(monkeypatch):
    monkeypatch.setattr("ralnode.files.write.room_account.DIP_SECONDS", 2)
    monkeypatch.setattr("ralnode.engine.health.pool_status._CERTAIN_SECONDS", 1)


@asynccontextmanager
async def machines(path, **capacities):
    home = Home(path)
    async with AsyncExitStack() as stack:
        nodes = []
        for name, megabytes in capacities.items():
            nodes.append(await stack.enter_async_context(home.node(name, f"{megabytes} MB", **{"node.host": name})))
        await until(lambda: know_each_other(*nodes))
        await until(lambda: all(len(node.engine.active_plan.holders) == len(nodes) for node in nodes))
        yield nodes


async def noise(size_bytes):
    for start in range(0, size_bytes, MB):
        yield os.urandom(min(MB, size_bytes - start))


async def put(node, path, size_bytes):
    """Upload a file as the gateways do. Refused content is discarded, since it would otherwise keep its room for a day."""
    staged = await node.tree.stage(noise(size_bytes), path=path, size_bytes=size_bytes)
    try:
        await node.tree.put(path, [staged])
    except StorageFullError:
        await node.tree.forget(staged)
        raise


async def fill(node, folder, sizes):
    """Upload files of each size from four clients at once until they are refused, and return the accepted bytes."""
    accepted = []

    async def client(size_bytes):
        with suppress(StorageFullError):
            while True:
                await put(node, f"{folder}/{os.urandom(6).hex()}", size_bytes)
                accepted.append(size_bytes)

    for size_bytes in sizes:
        await asyncio.gather(*(client(size_bytes) for _ in range(4)))
    return sum(accepted)


async def reaches(health, *nodes):
    await until(lambda: all(node.status().health is health for node in nodes))


@pytest.mark.parametrize("capacities", [{"a": 40, "b": 40}, {"a": 41, "b": 40}, {"a": 40, "b": 40, "c": 40}], ids=str)
@pytest.mark.release_cases(spare=1, reason="the cases differ only in their sizes")
async def test_equal_machines_that_are_filled_end_full_with_all_copies(tmp_path, capacities):
    async with machines(tmp_path, **capacities) as nodes:
        accepted_bytes = await fill(nodes[0], "films", [3 * MB, 300_000])

        async def is_full_everywhere():
            # An offer moves by a block while copies settle, and the figure for a path follows a fall only after a delay.
            nonlocal accepted_bytes
            if any([(await node.tree.room()).free_bytes or node.status().storable_bytes for node in nodes]):
                accepted_bytes += await fill(nodes[0], "films", [300_000])
                return False
            copy_bytes = sum(node.engine.table.figures().copy_bytes for node in nodes)
            return copy_bytes >= 2 * accepted_bytes and all(node.status().health is Health.FULL for node in nodes)

        await until(is_full_everywhere, pause_seconds=0.5)
        assert accepted_bytes > 25 * MB
        with pytest.raises(StorageFullError):
            await put(nodes[1], "more", 2 * MB)


async def test_chosen_copies_fit_or_are_refused_whatever_their_size_or_priority(tmp_path):
    async with machines(tmp_path, large=80, small=25) as (large, small):
        await large.policies.set("tax", {"copies": 2}, makes_folder=True)
        await large.policies.set("scratch", {"copies": 1}, makes_folder=True)
        accepted_bytes = await fill(large, "tax", [400_000])
        await large.policies.set("tax", {"priority": 10})
        with pytest.raises(StorageFullError, match="capacity of small"):
            await put(large, "tax/urgent", 2 * MB)
        await reaches(Health.FULL, large, small)
        assert small.engine.table.figures().copy_bytes == accepted_bytes
        assert (await large.tree.path_rooms.in_pool("tax")).free_bytes == 0
        assert (await large.tree.path_rooms.in_pool("scratch")).free_bytes > 50 * MB


async def test_trash_is_neither_evicted_nor_advised_where_it_frees_the_wrong_machine(tmp_path, monkeypatch):
    monkeypatch.setattr("ralnode.namespace.retention.eviction.STALE_MS", 0)
    async with machines(tmp_path, large=90, small=25) as (large, _):
        await large.policies.set("scratch", {"copies": 1}, makes_folder=True)
        await put(large, "scratch/old", 25 * MB)
        await large.tree.delete("scratch/old")
        await until(lambda: large.writes.trash.reclaimable_bytes())
        with pytest.raises(StorageFullError) as refusal:
            await large.api.add(Content("tax", 20 * MB, copies=2), noise(20 * MB))
        assert "trash" not in str(refusal.value)
        with pytest.raises(StorageFullError, match="for 2 copies"):
            await put(large, "film", 20 * MB)
        assert large.engine.content_set.trash_bytes == 25 * MB


async def test_a_write_that_both_machines_lack_the_room_for_costs_no_trash_that_frees_only_one(tmp_path, monkeypatch):
    monkeypatch.setattr("ralnode.namespace.retention.eviction.STALE_MS", 0)
    async with machines(tmp_path, large=60, small=20) as (large, _):
        await large.policies.set("scratch", {"copies": 1}, makes_folder=True)
        await put(large, "scratch/old", 42 * MB)
        await large.tree.delete("scratch/old")
        await until(large.writes.trash.reclaimable_bytes)
        with pytest.raises(StorageFullError):
            await large.api.add(Content("tax", 18 * MB, copies=2), noise(18 * MB))
        assert large.engine.content_set.trash_bytes == 42 * MB


@pytest.mark.release(reason="CI fills equal machines, and unequal ones in the household")
async def test_three_unequal_machines_are_filled_freed_and_enlarged_by_their_advice(tmp_path):
    async with machines(tmp_path, large=120, middle=40, small=30) as nodes:
        large = nodes[0]
        await put(large, "photos/a", 30 * MB)
        await reaches(Health.HEALTHY, *nodes)
        assert not large.status().findings
        await put(large, "photos/b", large.status().storable_bytes)
        await until(lambda: large.status().health in (Health.HEALTHY, Health.FULL) and large.engine.copies().is_whole)
        assert [each.kind for each in large.status().findings] == ["almost full"]

        with pytest.raises(StorageFullError):  # it would fit the large machine, but its second copy fits nowhere
            await put(large, "films/a", 20 * MB)
        await large.api.add(Content("films/a", 20 * MB, copies=1), noise(20 * MB))
        await large.api.command("set", {"path": "films/a", "settings": {"copies": 2}})
        await large.tree.move("photos/b", "photos/c")
        await large.tree.delete("photos/a")
        await reaches(Health.NO_ROOM, large)
        (finding,) = large.status().findings
        assert 15 * MB < parse_size(re.search(r"holds (.*) too much", finding.found)[1]) <= 21 * MB
        assert finding.remedy.startswith("The trash holds 30.0 MB") and "large" not in finding.remedy
        await large.api.command("empty_trash", {})
        await reaches(Health.HEALTHY, *nodes)

        with pytest.raises(StorageFullError) as refusal:
            await large.api.add(Content("tax", 25 * MB, copies=2), noise(25 * MB))
        useless = await large.api.command("capacity", {"capacity_bytes": 200 * MB})
        assert useless["pool_gain_bytes"] == 0 and "gains nothing" in useless["pool_gain_text"]
        for node, gain in ((large, "gains nothing"), (nodes[2], "gains about")):
            preview = await node.api.command("preview", {"action": "disk", "capacity_bytes": 50 * MB})
            assert gain in preview["lines"][0]
        (size,) = re.findall(r"`ralnode capacity (\S+) --node small`", str(refusal.value))
        raised = await nodes[2].api.command("capacity", {"capacity_bytes": parse_size(size)})
        assert abs(raised["pool_gain_bytes"] - (parse_size(size) - 30 * MB)) < 3 * MB
        await until(lambda: large.status().storable_bytes > 25 * MB)
        await large.api.add(Content("tax", 25 * MB, copies=2), noise(25 * MB))
        await reaches(Health.HEALTHY, *nodes)
        assert len(await whole(nodes[2], "tax")) == 25 * MB


async def test_one_machine_states_its_free_room_and_takes_that_much(tmp_path):
    async with machines(tmp_path, solo=40) as (solo,):
        free_bytes = solo.status().storable_bytes
        assert free_bytes > 25 * MB
        await put(solo, "film", free_bytes)
        with pytest.raises(StorageFullError) as refusal:
            await put(solo, "more", 3 * MB)
        assert "a machine" not in str(refusal.value), "a second machine would take second copies, and add no room"


async def test_an_overfull_pair_keeps_the_room_of_copies_that_are_still_under_way(tmp_path, monkeypatch):
    async with machines(tmp_path, a=40, b=40) as (a, b):
        # Writes on both machines have overfilled the pool, and their blocks have not arrived here yet.
        monkeypatch.setattr(b.writes.room, "content", lambda: {2: a.engine.me.room_bytes + MB})
        with pytest.raises(StorageFullError):
            await put(b, "more", 200_000)


@pytest.mark.parametrize("slow_step", ["dag_index.DagIndex.list_blocks", "inventory.Inventory._copies"])
async def test_a_write_after_a_start_waits_for_unused_replicas_to_be_found(tmp_path, monkeypatch, slow_step):
    async with machines(tmp_path, solo=40) as (solo,):
        await put(solo, "kept", 2 * MB)
        await put(solo, "erased", 25 * MB)
        monkeypatch.setattr(solo.engine._contents, "free_unused_blocks", lambda _now: [])  # as if it were killed
        await solo.namespace_db.remove(lambda batch: batch.erase("erased"))

    step, is_freeing = resolve_name(f"ralnode.blocks.{slow_step}"), RoomOutlook.is_freeing
    has_asked = asyncio.Event()

    async def late_step(*arguments):
        await has_asked.wait()
        return await step(*arguments)

    async def ask(self):
        answer = await is_freeing(self)
        has_asked.set()
        return answer

    monkeypatch.setattr(f"ralnode.blocks.{slow_step}", late_step)
    monkeypatch.setattr(RoomOutlook, "is_freeing", ask)
    monkeypatch.setattr("ralnode.files.write.room_outlook._LISTED_COPIES_MAX", 0)
    async with Home(tmp_path).node("solo", "40 MB") as solo:
        await put(solo, "film", 25 * MB)


@pytest.mark.release(reason="it concerns only tiny pools, and a failure would show in their status")
async def test_a_small_full_pool_is_safe_again_after_renames_have_grown_its_log(tmp_path, monkeypatch):
    monkeypatch.setattr("ralnode.files.write.write_path._MAINTENANCE_SECONDS", 2)
    async with machines(tmp_path, a=30, b=30) as nodes:
        await put(nodes[0], "0", nodes[0].status().storable_bytes - MB)
        for number in range(150):
            await nodes[0].tree.move(str(number), str(number + 1))
        await nodes[0].storage.measure()
        own_bytes = nodes[0].engine.table.figures().copy_bytes
        await until(lambda: nodes[0].writes.room.current_offers().own_bytes >= own_bytes)
        await until(lambda: all(node.status().health in (Health.HEALTHY, Health.FULL) for node in nodes))


async def test_a_recorder_still_sees_room_while_the_other_machines_disk_has_failed(tmp_path, monkeypatch):
    async with machines(tmp_path, a=40, b=40) as (a, b):
        monkeypatch.setattr(b.engine._state.space_offer, "_within_intake", lambda *_: 0)
        b.usage.changed()
        await until(lambda: not a.writes.room.recent_offers().by_node[b.engine.me.id])
        assert (await a.tree.room()).free_bytes > 20 * MB
        await put(a, "clip", 20 * MB)


async def lower_offer(node, monkeypatch):
    """Let the offer fall by 4 MB, and return a size that fitted only before."""
    offer_bytes = node.writes.room.recent_offers().own_bytes
    free_bytes = node.status().storable_bytes
    monkeypatch.setattr(node.engine, "unrestricted_offer_bytes", lambda _usage: offer_bytes - 4 * MB)
    return free_bytes - 2 * MB


def note_pauses(monkeypatch, on_pause):
    """Call `on_pause` whenever a write pauses to wait for room."""

    async def sleep(seconds):
        on_pause()
        await asyncio.sleep(seconds)

    for module in ("admission", "room_queue"):
        monkeypatch.setattr(
            f"ralnode.files.write.{module}.asyncio", SimpleNamespace(**{**vars(asyncio), "sleep": sleep})
        )


async def test_a_write_that_cannot_fit_is_refused_without_a_pause_if_nothing_was_freed(tmp_path, monkeypatch):
    monkeypatch.setattr("ralnode.files.write.room_account.DIP_SECONDS", 600)
    async with machines(tmp_path, solo=40) as (solo,):
        await put(solo, "film", 20 * MB)
        size_bytes = await lower_offer(solo, monkeypatch)
        note_pauses(monkeypatch, lambda: pytest.fail("the write has waited"))
        with pytest.raises(StorageFullError):
            await put(solo, "more", size_bytes)


async def erase_a_file(node):
    await put(node, "film", 20 * MB)
    await put(node, "erased", MB)
    await node.namespace_db.remove(lambda batch: batch.erase("erased"))
    await until(lambda: node.engine.table.is_swept and not node.engine.is_freeing)


async def test_a_write_waits_for_an_offer_that_has_dipped_after_a_deletion(tmp_path, monkeypatch):
    monkeypatch.setattr("ralnode.files.write.room_account.DIP_SECONDS", 600)
    monkeypatch.setattr("ralnode.files.write.room_account._RECOVERY_SECONDS", 600)
    async with machines(tmp_path, solo=40) as (solo,):
        await erase_a_file(solo)
        with monkeypatch.context() as dip:
            size_bytes = await lower_offer(solo, dip)
            note_pauses(monkeypatch, dip.undo)
            await put(solo, "more", size_bytes)


async def test_a_write_does_not_wait_for_an_offer_that_has_had_its_time_to_recover(tmp_path, monkeypatch):
    monkeypatch.setattr("ralnode.files.write.room_account.DIP_SECONDS", 600)
    monkeypatch.setattr("ralnode.files.write.room_account._RECOVERY_SECONDS", 0)
    async with machines(tmp_path, solo=40) as (solo,):
        await erase_a_file(solo)
        size_bytes = await lower_offer(solo, monkeypatch)
        note_pauses(monkeypatch, lambda: pytest.fail("the write has waited"))
        with pytest.raises(StorageFullError):
            await put(solo, "more", size_bytes)


@pytest.mark.parametrize("is_trash_old", [True, False])
async def test_a_small_write_needs_no_transaction_while_old_trash_covers_a_fallen_offer(
    tmp_path, monkeypatch, is_trash_old
):
    monkeypatch.setattr("ralnode.files.write.room_account.DIP_SECONDS", 600)
    monkeypatch.setattr("ralnode.files.write.room_account._RECOVERY_SECONDS", 0)
    if is_trash_old:
        monkeypatch.setattr("ralnode.namespace.retention.eviction.STALE_MS", 0)
    async with machines(tmp_path, solo=40) as (solo,):
        await put(solo, "film", 18 * MB)
        await put(solo, "deleted", 8 * MB)
        await solo.tree.delete("deleted")
        offer_bytes = solo.writes.room.recent_offers().own_bytes
        assert offer_bytes > 27 * MB
        monkeypatch.setattr(solo.engine, "unrestricted_offer_bytes", lambda _usage: 24 * MB)
        if is_trash_old:
            monkeypatch.setattr(solo.writes, "begin", lambda *_: pytest.fail("the write has begun a transaction"))
            await put(solo, "note", 1000)
        else:
            with pytest.raises(StorageFullError):
                await put(solo, "note", 1000)
        assert solo.engine.content_set.trash_bytes == 8 * MB
