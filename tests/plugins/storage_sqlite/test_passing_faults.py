"""Only damage sets a block aside, what was set aside is tried again, and a fault is named for as long as it lasts."""

import asyncio
import errno
import os
import sqlite3
from contextlib import closing
from itertools import product

import pytest
from disks.failing_disk import FailingDisk, zero_root_page
from waits import until, watching

from ralnode.api import Held, StorageError, StorageFullError
from ralnode.testing.store_under_test import keys_of, make_block, make_blocks, write_file
from ralnode_storage_sqlite import monitor, quarantine

BLOCKS = make_blocks(3, 20_000)
KEYS, DATA = keys_of(BLOCKS), [block.data for block in BLOCKS]


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch):
    monkeypatch.setattr(monitor, "_TICK_SECONDS_MAX", 0.02)
    monkeypatch.setattr(quarantine, "RETRY_SECONDS_MIN", 0.02)


@pytest.fixture
def disk():
    return FailingDisk()


def works(store):
    return not (store.usage().unreadable_reason or store.usage().read_only_reason)


async def last_report(store):
    return [report async for report in store.verify()][-1]


async def until_held(store, kind):
    await until(lambda: store.held(KEYS), equals=[kind] * len(KEYS), pause_seconds=0.02)


@pytest.mark.parametrize(
    ("name", "only"),
    [*product(["EMFILE", "ENOMEM", "EACCES", "ENOSPC"], ["", "000002"]), ("EIO", "")],
)
@pytest.mark.parametrize("call", ["open_to_read", "read"])
async def test_an_error_that_is_no_damage_fails_the_read_and_is_named_while_it_lasts(
    open_store, disk, name, call, only
):
    store = await open_store(disk=disk, lost=(lost := []), segment_bytes=30_000)
    await store.put(BLOCKS)
    with disk.failing(call, getattr(errno, name), only):
        with pytest.raises(StorageError, match=name):
            await store.get_many(KEYS)
        assert name in (await store.measure()).unreadable_reason
    assert await store.get_many(KEYS) == DATA
    await until(lambda: works(store))
    assert (lost, await store.held(KEYS)) == ([], [Held.COPY] * 3)


@pytest.mark.parametrize("reads", [[[0], [1]], [[1], [0]], [[0, 1], [1]]], ids=str)
@pytest.mark.parametrize("is_deleted", [False, True])
async def test_the_fault_lasts_until_every_segment_that_failed_can_be_read(open_store, disk, reads, is_deleted):
    store = await open_store(disk=disk, segment_bytes=30_000)
    await store.put([BLOCKS[0], neighbour := make_block(9, 100), *BLOCKS[1:]])
    with disk.failing("open_to_read", errno.EACCES, "00000[12]"):
        for numbers in reads:
            with pytest.raises(StorageError, match="EACCES"):
                await store.get_many([KEYS[number] for number in numbers])
        with disk.failing("open_to_read", errno.EPERM, "000001"):
            if is_deleted:  # the read that failed now succeeds, without touching the segment
                await store.delete(KEYS[:1])
            await until(lambda: works(store) or "EPERM" in store.usage().unreadable_reason)
            assert "000001" in store.usage().unreadable_reason
    await until(lambda: works(store))
    assert await store.get(neighbour.key) == neighbour.data


async def test_writing_goes_on_without_a_restart_when_a_passing_error_is_over(open_store, disk):
    store = await open_store(disk=disk, segment_bytes=30_000)
    await store.put(BLOCKS[:1])
    with disk.failing("open_to_write", errno.EMFILE):
        with pytest.raises(StorageError, match="EMFILE"):
            await store.put(BLOCKS)
        assert "EMFILE" in store.usage().read_only_reason
    await until(lambda: works(store))
    await store.put(BLOCKS)
    await store.close()
    assert await (await open_store()).get_many(KEYS) == DATA


async def test_a_lack_of_space_is_named_while_it_lasts(open_store, disk):
    store = await open_store(disk=disk)
    with disk.failing("open_to_write", errno.EDQUOT):
        with pytest.raises(StorageFullError):
            await store.put(BLOCKS)
        assert "EDQUOT" in store.usage().full_reason
        assert works(store), "deleting must stay possible"
    await until(lambda: not store.usage().full_reason)
    await store.put(BLOCKS)


@pytest.mark.parametrize("call", ["sync", "sync_folder"])
async def test_a_sync_that_fails_for_lack_of_room_while_deleting_is_not_tried_again(open_store, disk, call):
    store = await open_store(disk=disk, segment_bytes=50_000)
    await store.put(BLOCKS)
    with disk.failing(call, errno.ENOSPC), pytest.raises(StorageError, match="read-only"):
        await store.delete(KEYS[:2] if call == "sync_folder" else KEYS[:1])
    with pytest.raises(StorageError, match="restart the node"):
        await store.put([make_block(9)])


async def test_no_segment_is_created_in_the_mount_point_of_a_disk_that_has_gone(open_store, tmp_path):
    store, segments = await open_store(segment_bytes=30_000), tmp_path / "store/segments"
    await store.put(BLOCKS[:1])
    segments.rename(tmp_path / "away")
    segments.mkdir()
    assert "not mounted" in (await store.measure()).unreadable_reason
    with pytest.raises(StorageError):
        await store.put(BLOCKS[1:])
    assert not list(segments.iterdir())


async def test_a_start_that_may_not_list_the_segments_forgets_no_block(open_store, monkeypatch):
    def refuse(*_):
        raise PermissionError(errno.EACCES, "Permission denied")

    store = await open_store()
    await store.put(BLOCKS)
    await store.close()
    with monkeypatch.context() as patch:
        patch.setattr(os, "scandir", refuse)
        patch.setattr(os, "listdir", refuse)
        with pytest.raises(StorageError, match="Permission denied"):
            await open_store()
    assert await (await open_store()).get_many(KEYS) == DATA


async def test_a_quarantined_block_comes_back_by_itself_when_it_can_be_read(make_store, faulty_disk, tmp_path):
    store, lost, recovered = make_store(tmp_path, disk=faulty_disk), [], []
    store.report_recovery(recovered.extend, pytest.fail)
    await store.open(lost.extend)
    await store.put(BLOCKS)
    faulty_disk.bad_bytes = DATA[1]
    assert (await store.get(KEYS[1]), lost) == (None, KEYS[1:2])
    assert (await last_report(store)).quarantined == (KEYS[1],)
    faulty_disk.bad_bytes = b""
    await until(lambda: recovered == lost)
    assert (await store.held(KEYS), store.usage().block_count) == ([Held.COPY] * 3, 3)
    await store.close()


@pytest.mark.parametrize("by", ["read", "verify", "restart"])
async def test_quarantined_blocks_are_tried_again(open_store, faulty_disk, monkeypatch, by):
    monkeypatch.setattr(quarantine, "RETRY_SECONDS_MIN", 1000)
    store = await open_store(disk=faulty_disk)
    await store.put(BLOCKS)
    faulty_disk.bad_bytes = DATA[1]
    assert await store.get(KEYS[1]) is None
    faulty_disk.bad_bytes = b""
    if by == "verify":
        report = await last_report(store)
        assert (report.recovered_count, report.quarantined, report.checked_count) == (1, (), 3)
    elif by == "restart":
        await store.close()
        await until_held(store := await open_store(), Held.COPY)
    assert await store.get_many(KEYS) == DATA


async def test_a_quarantined_block_that_was_deleted_stays_deleted(open_store, faulty_disk):
    store = await open_store(disk=faulty_disk)
    await store.put(small := make_blocks(2, 100))
    faulty_disk.bad_bytes = small[0].data
    assert await store.get(small[0].key) is None
    await store.delete([small[0].key])
    faulty_disk.bad_bytes = b""
    assert ((await last_report(store)).recovered_count, await store.get(small[0].key)) == (0, None)


async def test_blocks_that_an_earlier_release_quarantined_wrongly_come_back(open_store, tmp_path):
    store = await open_store()
    await store.put(BLOCKS)
    await store.close()
    with closing(sqlite3.connect(tmp_path / "store/index.db")) as index:
        index.executescript(
            "INSERT INTO quarantine SELECT NULL, key, file, offset, length, 'cannot be read: Too many open files', 0"
            " FROM blocks; DELETE FROM blocks; UPDATE segments SET live_count = 0, live_bytes = 0"
        )
    await until_held(store := await open_store(), Held.COPY)
    await store.close()
    assert await (await open_store()).get_many(KEYS) == DATA
    assert not list(tmp_path.glob("store/index.broken*"))


@pytest.mark.parametrize("name", ["EACCES", "EMFILE", "EIO"])
async def test_linked_blocks_wait_for_a_file_that_cannot_be_opened(open_store, disk, tmp_path, name):
    store = await open_store(disk=disk)
    await store.link(tmp_path / "film", write_file(tmp_path / "film", BLOCKS))
    with disk.failing("open_to_read", getattr(errno, name), "film"):
        assert await store.get_many(KEYS) == [None] * 3
        assert (await store.held(KEYS), works(store)) == ([Held.NO] * 3, True)
        assert sorted((await last_report(store)).quarantined) == sorted(KEYS)
    assert await store.get_many(KEYS) == DATA
    await until_held(store, Held.LINKED)


async def test_linked_blocks_outlast_a_start_and_a_rebuild_without_their_disk(open_store, tmp_path):
    (mount := tmp_path / "usb").mkdir()
    store = await open_store()
    await store.link(mount / "film", write_file(mount / "film", BLOCKS))
    await store.close()
    mount.rename(tmp_path / "unplugged")
    mount.mkdir()
    store = await open_store()
    await store.rebuild_index(lambda done, total: None)
    await until_held(store, Held.NO)
    (tmp_path / "unplugged").replace(mount)
    await until_held(store, Held.LINKED)


@pytest.mark.slow
async def test_a_disk_that_hangs_frees_its_callers_and_recovers(open_store, disk):
    store = await open_store(disk=disk, disk_timeout_seconds=0.2)
    with disk.hanging("sync", "read"):
        with pytest.raises(StorageError, match="hangs"):
            await store.put(BLOCKS)
        assert "hangs" in (await store.measure()).read_only_reason
        await until(lambda: "hangs" in store.usage().unreadable_reason)
    await until(lambda: works(store))
    await until_held(store, Held.COPY)


async def test_thirty_seconds_of_spinning_up_are_no_hang(open_store, disk):
    store = await open_store(disk=disk)
    await store.put(BLOCKS)
    threads = store._open.parts.threads
    with disk.hanging("read"):
        reading = asyncio.create_task(store.get(KEYS[0]))
        with watching(reading):
            await until(lambda: threads.advance(0).read_seconds > 0)
            threads.advance(30)
            await until(lambda: threads.advance(0).read_seconds > 30.2)
        assert works(store)
    assert await reading == DATA[0]


@pytest.mark.parametrize("by", ["read", "write", "verify"])
async def test_a_corrupt_index_is_rebuilt_once_for_each_start_and_the_old_one_is_kept(open_store, tmp_path, by):
    store, folder = await open_store(), tmp_path / "store"
    await store.put(BLOCKS)
    await store.save_state({b"name": b"document"})
    meet = {"read": lambda: store.get(KEYS[0]), "write": lambda: store.keep(KEYS), "verify": lambda: last_report(store)}
    zero_root_page(folder / "index.db")
    with pytest.raises(StorageError, match="by itself"):
        await meet[by]()
    assert not works(store)
    await until(lambda: works(store))
    assert (await store.get_many(KEYS), await store.load_state(b"")) == (DATA, {b"name": b"document"})
    zero_root_page(folder / "index.db")
    with pytest.raises(StorageError, match="rebuild-index"):
        await meet[by]()
    assert "rebuild-index" in store.usage().read_only_reason
    await store.close()
    assert [path.name for path in folder.glob("index.broken*")] == ["index.broken"]
    assert await (await open_store()).get_many(KEYS) == DATA


async def test_an_index_that_only_seemed_corrupt_is_not_rebuilt(open_store, tmp_path):
    store = await open_store()
    await store.put(BLOCKS)
    await store.release(KEYS)
    store._open.parts.account.faults.is_index_suspect = True  # as after a read that SQLite could not finish
    await until(lambda: works(store))
    assert await store.held(KEYS) == [Held.CACHED] * 3
    assert (store.usage().cache_bytes, list(tmp_path.glob("store/index.broken*"))) == (60_000, [])
