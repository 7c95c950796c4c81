"""A node that is full, or beyond its capacity, still reaches its share and frees what was erased."""

import os
import shutil

import pytest
from disks.file_systems import Disks, fill
from pools.home_nodes import Home, add, know_each_other, whole
from pools.status_words import words_of
from waits import until

from ralnode.api import Health, StorageFullError
from ralnode.api.limits import MIB
from ralnode.api.problems import DISK_FILLED

pytestmark = pytest.mark.slow
QUICK = {"node.repair_grace": "2s", "node.repair_grace_last_copy": "1s"}


@pytest.fixture(autouse=True)
def short_settling(monkeypatch):
    monkeypatch.setattr("ralnode.engine.engine._SETTLING_SECONDS", 0.5)


def is_at_its_share(node):
    figures, usage = node.engine.table.figures(), node.storage.usage()
    has_its_share = not figures.missing_bytes and figures.copy_bytes == figures.planned_bytes
    is_known = node.engine.is_listed() and node.engine.table.is_planned
    return is_known and has_its_share and usage.used_bytes <= usage.capacity_bytes


def is_whole(*nodes):
    return all(node.status().health in (Health.HEALTHY, Health.FULL) and is_at_its_share(node) for node in nodes)


@pytest.mark.parametrize("capacity", ["45 MB", "15 MB"], ids=["full", "far beyond its capacity"])
async def test_a_node_that_returns_full_to_a_new_file_reaches_its_share(tmp_path, capacity):
    home = Home(tmp_path)
    async with home.node("a", **QUICK) as a:
        async with home.node("b", **QUICK) as b:
            await add(a, tmp_path / "film", 40 * MIB)
            await until(lambda: len(b.engine.content_set) == 1 and is_whole(a, b))
        async with home.node("c", **QUICK) as c:
            await add(a, tmp_path / "new", 2 * MIB)
            async with home.node("b", capacity, **QUICK) as b:
                await until(lambda: len(b.engine.content_set) == 2 and is_whole(a, b, c))
                await add(b, tmp_path / "note", 300)
                assert await whole(b, "new") == (tmp_path / "new").read_bytes()


async def test_a_node_beyond_its_capacity_frees_an_erased_file_although_it_may_release_nothing(tmp_path):
    home = Home(tmp_path)
    async with home.node("a") as a:
        async with home.node("b") as b:
            await add(a, tmp_path / "film", 30 * MIB)
            await until(lambda: len(b.engine.content_set) == 1 and is_whole(a, b))
        await add(a, tmp_path / "new", 2 * MIB)
        async with home.node("b", "20 MB") as b:
            await until(lambda: len(b.engine.content_set) == 2)
            await a.api.command("rm", {"path": "film", "now": True})
            await until(lambda: len(b.engine.content_set) == 1 and is_whole(a, b))
            assert b.storage.usage().used_bytes < 10 * MIB


@pytest.mark.parametrize("left_bytes", [4 * MIB, 0], ids=["below the floor", "to the last byte"])
async def test_a_node_whose_disk_another_program_has_filled_frees_an_erased_file(tmp_path, left_bytes):
    home = Home(tmp_path)
    with Disks(tmp_path) as disks:
        disk = disks.mount("ext4")
        on_disk = {"node.data_dir": str(disk / "b"), "node.disk_floor": "32 MB"}
        async with home.node("a", "250 MB") as a, home.node("b", "250 MB", **on_disk) as b:
            await until(lambda: know_each_other(a, b))
            await add(a, tmp_path / "film", 10 * MIB)
            await until(lambda: len(b.engine.content_set) == 1 and is_whole(a, b))
            (disk / "gap").write_bytes(bytes(left_bytes))
            fill(disk)
            (disk / "gap").unlink()
            await add(a, tmp_path / "new", 2 * MIB)
            await until(lambda: len(b.engine.content_set) == 2)
            await a.api.command("rm", {"path": "film", "now": True})
            await until(lambda: b.storage.usage().block_count < 5)


async def test_a_disk_below_its_floor_is_reported_although_no_copy_waits_for_it(tmp_path):
    home = Home(tmp_path)
    with Disks(tmp_path) as disks:
        disk = disks.mount("ext4")
        on_disk = {"node.data_dir": str(disk / "b"), "node.disk_floor": "32 MB"}
        async with home.node("a", "250 MB") as a, home.node("b", "250 MB", **on_disk) as b:
            await until(lambda: know_each_other(a, b) and is_whole(a, b))
            with (disk / "filler").open("wb") as filler:
                os.posix_fallocate(filler.fileno(), 0, shutil.disk_usage(disk).free - 16 * MIB)
            await until(lambda: [each.kind for each in b.engine.me.problems], equals=[DISK_FILLED])
            await until(lambda: "On b, 1 disk is full" in a.status().sentence)
            (disk / "filler").unlink()
            await until(lambda: is_whole(a, b) and not b.engine.me.problems)


async def test_a_node_that_restarts_below_its_floor_blames_its_disk_and_not_its_capacity(tmp_path):
    home = Home(tmp_path)
    async with home.node("a", "250 MB") as a:
        async with home.node("b", "250 MB") as b:
            await until(lambda: know_each_other(a, b))
            await add(a, tmp_path / "film", 10 * MIB)
            await until(lambda: len(b.engine.content_set) == 1 and is_whole(a, b))
        async with home.node("b", "250 MB", **{"node.disk_floor": "900 TB"}) as b:
            await until(lambda: "On b, 1 disk is full" in a.status().sentence)
            assert [each.kind for each in b.engine.me.problems] == [DISK_FILLED]
            with pytest.raises(StorageFullError, match="The disk of b is full"):
                await add(b, tmp_path / "new", 10 * MIB)
            await add(a, tmp_path / "new", 10 * MIB)
            await until(lambda: "Make room on the disk of b" in words_of(a.status()))


async def test_both_machines_mark_only_the_file_that_overfilled_the_pool(tmp_path, monkeypatch):
    monkeypatch.setattr("ralnode.engine.health.pool_status._CERTAIN_SECONDS", 0.5)
    expected = Health.NO_ROOM, {"films": Health.NO_ROOM, "photos": Health.HEALTHY}

    def verdict(node):
        status = node.status()
        return status.health, {entry.name: entry.health for entry in status.entries}

    home = Home(tmp_path)
    async with home.node("large", "200 MB") as large:
        async with home.node("small", "20 MB") as small:
            await add(large, tmp_path / "photos", 8 * MIB)
            await until(lambda: len(small.engine.content_set) == 1 and is_whole(large, small))
        await until(lambda: not large.engine.live_others())  # a complete pool would refuse the films
        await add(large, tmp_path / "films", 30 * MIB)
        for _ in range(2):
            async with home.node("small", "20 MB") as small:
                await until(lambda: [verdict(large), verdict(small)], equals=[expected] * 2)
