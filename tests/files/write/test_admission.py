"""Room and trash in the cases that do not depend on the entrance."""

import asyncio
import os

import pytest
from pools.home_nodes import Home, add, know_each_other, whole
from waits import LIMIT_SECONDS, until

from ralnode.api import Content, Health, StorageFullError, UnavailableError

pytestmark = pytest.mark.slow
MB = 1_000_000


@pytest.fixture(autouse=True)
def trash_is_old(monkeypatch):
    monkeypatch.setattr("ralnode.engine.engine._SETTLING_SECONDS", 0.5)
    monkeypatch.setattr("ralnode.namespace.retention.eviction.STALE_MS", 0)


async def noise(megabytes, *, breaks=False):
    for _ in range(megabytes):
        yield os.urandom(MB)
    if breaks:
        raise ConnectionResetError


async def put(node, path, megabytes, /, **options):
    await node.tree.put(path, [await node.tree.stage(noise(megabytes), **options)])


async def test_a_lone_node_evicts_trash_only_for_content_that_has_come_and_will_fit(tmp_path):
    async with Home(tmp_path).node("solo", "34 MB") as node:
        for name in "ab":
            await put(node, name, 10)
            await node.tree.delete(name)
        assert (await node.tree.room()).free_bytes > 20 * MB
        with pytest.raises(StorageFullError, match="trash holds 20"):
            await node.tree.stage(noise(31), path="new", size_bytes=31 * MB)
        with pytest.raises(ConnectionResetError):
            await node.tree.stage(noise(2, breaks=True), path="new", size_bytes=22 * MB)
        assert node.engine.content_set.trash_bytes == 20 * MB
        await put(node, "sized", 12, path="sized", size_bytes=12 * MB)
        assert node.engine.content_set.trash_bytes == 10 * MB
        await put(node, "unsized", 10)
        assert node.engine.content_set.trash_bytes == 0


async def test_an_interrupted_add_yields_its_room(tmp_path):
    async with Home(tmp_path).node("solo", "50 MB") as node:
        with pytest.raises(ConnectionResetError):
            await node.api.add(Content("film", 36 * MB), noise(35, breaks=True))
        assert not await node.writes.space.fits_here(35 * MB)
        await put(node, "other", 35)


async def test_copies_that_the_pool_cannot_honour_are_refused(tmp_path):
    home = Home(tmp_path)
    async with home.node("large", "60 MB") as large, home.node("small", "20 MB") as small:
        await until(lambda: know_each_other(large, small) and len(large.engine.active_plan.holders) == 2)
        with pytest.raises(StorageFullError, match="for 2 copies"):
            await large.api.add(Content("a", 22 * MB, copies=2), noise(22))


async def test_a_large_machine_takes_no_file_whose_second_copy_would_not_fit(start_pool):
    (large,) = await start_pool("large", capacity="80 MB")
    (small,) = await start_pool("small", capacity="30 MB")
    await until(lambda: len(large.engine.active_plan.holders) == 2 and not large.writes.room.is_degraded())
    await put(large, "fits", 15)
    remedies = r"ralnode disk add .* --copies 1"
    with pytest.raises(StorageFullError, match=remedies):
        await large.api.add(Content("added", 15 * MB), noise(15))
    with pytest.raises(StorageFullError, match=remedies):
        await put(large, "streamed", 15)
    await large.policies.set("scratch", {"copies": 1}, makes_folder=True)
    await put(large, "scratch/film", 30, path="scratch/film")
    assert not small.writes.room.overfill()


async def test_a_large_machine_takes_files_while_the_small_one_is_off_but_still_planned(tmp_path):
    home = Home(tmp_path)
    async with home.node("large", "80 MB", **{"node.repair_grace": "1h", "node.repair_grace_last_copy": "1h"}) as large:
        async with home.node("small", "30 MB") as small:
            await until(lambda: know_each_other(large, small) and len(large.engine.active_plan.holders) == 2)
            await put(large, "fits", 15)
            await until(lambda: large.engine.node(small.identity.id).copy_bytes)  # or it leaves the plan at once
        await until(lambda: not large.engine.live_others())
        await put(large, "meanwhile", 15)


async def test_a_pool_that_a_join_has_left_short_still_takes_files_and_says_so(start_pool):
    (large,) = await start_pool("large", capacity="80 MB")
    await put(large, "before", 30)
    await start_pool("small", capacity="20 MB")
    await until(lambda: len(large.engine.active_plan.holders) == 2 and not large.writes.room.is_degraded())
    await put(large, "after", 5)
    await until(lambda: "no room" in large.status().sentence)


async def test_a_pool_that_a_forget_has_left_short_still_takes_files_and_says_so(tmp_path, monkeypatch):
    monkeypatch.setattr("ralnode.engine.health.pool_status._CERTAIN_SECONDS", 0.5)
    home = Home(tmp_path)
    async with home.node("large", "80 MB") as large, home.node("small", "20 MB") as small:
        async with home.node("gone", "80 MB") as gone:
            await until(lambda: know_each_other(large, small, gone) and len(large.engine.active_plan.holders) == 3)
            await put(large, "before", 30)
        await until(lambda: len(large.engine.live()) == 2)
        await large.admin.forget(gone.identity.id)
        await until(lambda: len(large.engine.active_plan.holders) == 2 and not large.writes.room.is_degraded())
        await put(large, "after", 5)
        await until(lambda: large.status().health is Health.NO_ROOM)


async def test_sync_publishes_nothing_that_was_not_copied_and_covers_copies_and_moves(tmp_path, monkeypatch):
    home = Home(tmp_path)
    async with home.node("ann") as ann, home.node("bob") as bob:
        await until(lambda: know_each_other(ann, bob))
        await ann.policies.set("db", {"sync": 1}, makes_folder=True)
        await put(ann, "draft", 2)
        item = await ann.tree.move("draft", "db/a")
        assert (await bob.tree.stat("db/a")).cid == item.cid
        await ann.tree.copy(item, "db/b")
        old = await whole(bob, "db/b")

        async def refuse(*_args, **_options):
            raise StorageFullError("the disk is full")

        monkeypatch.setattr(bob.store, "put", refuse)
        monkeypatch.setattr("ralnode.files.write.sync._TIMEOUT_SECONDS", 0)
        with pytest.raises(UnavailableError, match="Nothing was changed"):
            await put(ann, "db/b", 1)
        assert await whole(ann, "db/b") == old and not ann.engine.content_set.parts()


async def test_of_uploads_that_fill_a_node_together_only_as_many_are_refused_as_must_be(tmp_path):
    async with Home(tmp_path).node("solo", "50 MB") as node:
        writes = [put(node, name, 16, path=name, size_bytes=16 * MB) for name in "abcd"]
        outcomes = await asyncio.gather(*writes, return_exceptions=True)
        assert outcomes.count(None) == 2
        assert sum(isinstance(outcome, StorageFullError) for outcome in outcomes) == 2


async def test_a_write_goes_on_when_the_names_have_taken_the_room_that_was_reserved(tmp_path, monkeypatch):
    async with Home(tmp_path).node("solo", "50 MB") as node:
        store_put, refused = node.store.put, []

        async def refuse_once(blocks, *arguments, **options):
            if blocks[0].key not in refused:
                refused.append(blocks[0].key)
                raise StorageFullError("no room for 65587 B")
            await store_put(blocks, *arguments, **options)

        monkeypatch.setattr(node.store, "put", refuse_once)
        await put(node, "film", 5)
        assert refused and len(await whole(node, "film")) == 5 * MB


async def test_a_disk_that_fills_between_writing_and_committing_blocks_refuses_them(tmp_path, monkeypatch):
    async with Home(tmp_path).node("solo", "50 MB") as node:

        async def write_and_refuse(blocks, _reservation, written, **_options):
            if blocks:
                written()
                raise StorageFullError("the disk is full (index.db)")

        monkeypatch.setattr(node.store, "put", write_and_refuse)
        with pytest.raises(StorageFullError, match="the disk is full"):
            await node.tree.stage(noise(5))


@pytest.mark.parametrize("options", [{}, {"path": "film", "size_bytes": 5 * MB}], ids=["unsized", "sized"])
async def test_a_disk_that_another_program_has_filled_refuses_at_once_and_is_named(tmp_path, monkeypatch, options):
    home = Home(tmp_path)
    async with home.node("ann") as ann, home.node("bob") as bob:
        await until(lambda: know_each_other(ann, bob) and len(ann.engine.active_plan.holders) == 2)
        with monkeypatch.context() as patch:
            patch.setattr(ann.store._dir, "free_bytes", lambda: (0, 10**12))
            await ann.store.measure()
            with pytest.raises(StorageFullError, match=r"The disk of ann is full.*make room on that disk"):
                await asyncio.wait_for(put(ann, "film", 5, **options), LIMIT_SECONDS)
        await ann.store.measure()
        await put(ann, "film", 5, **options)


async def test_a_rewrite_at_a_quota_waits_for_the_copies_that_end_a_hold(tmp_path):
    home = Home(tmp_path)
    async with home.node("ann") as ann, home.node("bob") as bob:
        await until(lambda: know_each_other(ann, bob))
        await ann.policies.set("db", {"quota_bytes": 5 * MB, "keep_seconds": 0}, makes_folder=True)
        for _ in range(5):
            await put(ann, "db/dump", 2, path="db/dump", size_bytes=2 * MB)
        assert len(await ann.tree.versions("db/dump")) <= 2


async def test_parts_that_together_exceed_a_quota_take_no_trash_from_other_folders(tmp_path):
    async with Home(tmp_path).node("solo", "50 MB") as node:
        await put(node, "old", 20)
        await node.tree.delete("old")
        await node.policies.set("db", {"quota_bytes": 20 * MB}, makes_folder=True)
        part = {"is_part": True, "path": "db/dump", "size_bytes": 16 * MB}
        await node.tree.stage(noise(16), **part)
        with pytest.raises(StorageFullError, match="quota of db"):
            await node.tree.stage(noise(16), **part, earlier_bytes=16 * MB)
        assert node.engine.content_set.trash_bytes == 20 * MB


async def send(node, path, data):
    async def pieces():
        yield bytes(data)

    await node.tree.put(path, [await node.tree.stage(pieces(), path=path, size_bytes=len(data))])


@pytest.mark.release(reason="a failure would refuse a write, and lose nothing")
async def test_an_image_whose_blocks_are_mostly_on_peers_can_be_updated(tmp_path):
    home, image = Home(tmp_path), bytearray(os.urandom(30 * MB))
    async with home.node("ann", "22 MB") as ann, home.node("bob", "45 MB") as bob, home.node("cy", "45 MB") as cy:
        await until(lambda: know_each_other(ann, bob, cy) and len(ann.engine.active_plan.holders) == 3)
        await send(bob, "image", image)
        await until(
            lambda: all(each.status().health == "healthy" and each.engine.content_set.entries for each in (ann, cy))
        )
        image[:7] = b"changed"
        await send(ann, "image", image)
        assert await whole(ann, "image") == image


async def test_a_measured_add_takes_only_the_trash_that_its_new_blocks_need(tmp_path):
    async with Home(tmp_path).node("solo", "40 MB") as node:
        await until(lambda: node.engine.active_plan)  # before its first plan, a node takes whatever fits its store
        await add(node, image := tmp_path / "image", 15 * MB)
        for name in "abc":
            await put(node, name, 4)
            await node.tree.delete(name)
        old = image.read_bytes()
        image.write_bytes(os.urandom(20 * MB) + old)
        with pytest.raises(StorageFullError, match="are missing"):
            await add(node, image)
        assert node.engine.content_set.trash_bytes == 12 * MB
        image.write_bytes(os.urandom(5 << 20) + old[5 << 20 :])
        await add(node, image)
        assert sum(await asyncio.gather(*(is_kept(node, name) for name in "abc"))) in (1, 2)


async def is_kept(node, path):
    return bool(
        await node.namespace_db.read(lambda names: [row for row in names.versions_at(path) if row.content.root])
    )


async def test_a_refused_update_does_not_hold_the_blocks_of_a_file_that_is_then_erased(tmp_path):
    async with Home(tmp_path).node("solo", "30 MB") as node:
        await send(node, "image", image := os.urandom(16 << 20))
        with pytest.raises(StorageFullError):
            await send(node, "image", image + os.urandom(16 << 20))
        await node.tree.remove("image", for_good=True)
        await put(node, "other", 18)
