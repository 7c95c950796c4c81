"""What happens at the same time: reads under rewriting and deleting, writes that nobody waits for, a busy event loop."""

from __future__ import annotations

import asyncio
import errno
import random
import threading
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest
from waits import LIMIT_SECONDS, until, watching

from ralnode.api import FileSlice, Held, StorageError, StorageFullError
from ralnode.testing._cpu_time import measure_slowness
from ralnode.testing.store_under_test import keys_of, make_block, make_blocks, write_file
from ralnode_storage_sqlite.changes import DeleteBlocks, LinkFile, PutBlocks
from ralnode_storage_sqlite.disk import Disk
from ralnode_storage_sqlite.store import SqliteStorage

Open = Callable[..., Awaitable[Any]]


async def signal_from(task: asyncio.Task[Any], event: asyncio.Event | threading.Event) -> None:
    """Wait until the task has set the event, or raise the task's error."""
    with watching(task):
        await until(event.is_set, pause_seconds=0.001)


class PausedDisk(Disk):
    """Holds the next opening of a file for reading, or the next sync, until it is told to go on."""

    def __init__(self) -> None:
        self.holds: str = ""
        self.reached = threading.Event()
        self.go_on = threading.Event()

    def hold(self, call: str) -> None:
        self.holds = call
        self.reached.clear()
        self.go_on.clear()

    def _pause(self, call: str) -> None:
        if self.holds == call:
            self.holds = ""
            self.reached.set()
            assert self.go_on.wait(LIMIT_SECONDS)

    def open_to_read(self, path: Path | bytes) -> int:
        self._pause("open")
        return super().open_to_read(path)

    def sync(self, descriptor: int) -> None:
        self._pause("sync")
        super().sync(descriptor)


async def test_a_block_that_moves_while_it_is_read_is_still_read(open_store: Open) -> None:
    disk, lost = PausedDisk(), []
    store = await open_store(disk=disk, lost=lost, segment_bytes=400_000)
    blocks = make_blocks(300, 3000)
    await store.put(blocks)
    kept = blocks[0]
    disk.hold("open")
    reading = asyncio.create_task(store.get(kept.key))
    await signal_from(reading, disk.reached)
    before = (await store._opened.parts.index.places([kept.key]))[kept.key]
    await store.delete(keys_of(blocks[1:]))
    for _ in range(1000):
        if before.file not in {row.id for row in await store._opened.parts.index.segments()}:
            break
        await asyncio.sleep(0.005)
    disk.go_on.set()
    assert await reading == kept.data
    assert (await store._opened.parts.index.places([kept.key]))[kept.key] != before
    assert not lost


async def test_a_block_deleted_while_it_is_read_is_gone_and_not_bad(open_store: Open, tmp_path: Path) -> None:
    disk, lost = PausedDisk(), []
    store = await open_store(disk=disk, lost=lost)
    blocks = make_blocks(3, 50_000)
    await store.put(blocks)
    disk.hold("open")
    reading = asyncio.create_task(store.get_many(keys_of(blocks)))
    await signal_from(reading, disk.reached)
    await store.delete([blocks[1].key])
    disk.go_on.set()
    assert await reading == [blocks[0].data, None, blocks[2].data]
    assert not lost


async def test_reads_do_not_wait_for_writes(open_store: Open) -> None:
    disk = PausedDisk()
    store = await open_store(disk=disk)
    blocks = make_blocks(4, 50_000)
    await store.put(blocks[:2])
    disk.hold("sync")
    writing = asyncio.create_task(store.put(blocks[2:]))
    await signal_from(writing, disk.reached)
    assert await store.get_many(keys_of(blocks)) == [blocks[0].data, blocks[1].data, None, None]
    assert await store.held(keys_of(blocks)) == [Held.COPY] * 2 + [Held.NO] * 2
    assert await store.load_state(b"") == {}
    assert not writing.done()
    assert store.usage().reserved_bytes >= 100_000, "what is being written is spoken for"
    disk.go_on.set()
    await writing
    assert await store.get_many(keys_of(blocks)) == [block.data for block in blocks]


async def test_the_next_put_is_written_while_one_is_synced_and_acknowledged_after_its_own(open_store: Open) -> None:
    disk = PausedDisk()
    store = await open_store(disk=disk)
    first, second, repeated = make_block(1, 50_000), make_block(2, 50_000), asyncio.Event()
    written = asyncio.Event()
    disk.hold("sync")
    puts = [asyncio.create_task(store.put([first]))]
    await signal_from(puts[0], disk.reached)
    puts.append(asyncio.create_task(store.put([second], None, written.set)))
    puts.append(asyncio.create_task(store.put([first], None, repeated.set)))
    await signal_from(puts[1], written)
    await signal_from(puts[2], repeated)
    deleting = asyncio.create_task(store.delete([second.key]))
    assert await store.held([first.key, second.key]) == [Held.NO] * 2, "nothing is held before it is durable"
    assert not any(task.done() for task in (*puts, deleting)), "nor acknowledged, not even what was written already"
    disk.go_on.set()
    await asyncio.gather(*puts)
    assert await deleting == 1, "a deletion waits for what came before it"
    assert await store.held([first.key, second.key]) == [Held.COPY, Held.NO]


async def test_what_was_written_while_a_sync_failed_is_not_acknowledged(open_store: Open, tmp_path: Path) -> None:
    class Failing(PausedDisk):
        def sync(self, descriptor: int) -> None:
            if self.holds == "sync":
                self._pause("sync")
                raise OSError(errno.EIO, "broken")
            super().sync(descriptor)

    disk = Failing()
    store = await open_store(disk=disk)
    kept, first, second = make_blocks(3, 50_000)
    await store.put([kept])
    written = asyncio.Event()
    disk.hold("sync")
    puts = [asyncio.create_task(store.put([first]))]
    await signal_from(puts[0], disk.reached)
    puts.append(asyncio.create_task(store.put([second], None, written.set)))
    await signal_from(puts[1], written)
    disk.go_on.set()
    outcomes = await asyncio.gather(*puts, return_exceptions=True)
    assert [isinstance(outcome, StorageError) for outcome in outcomes] == [True] * 2
    assert await store.held(keys_of([kept, first, second])) == [Held.COPY, Held.NO, Held.NO]
    await store.close()
    again = await open_store()
    assert await again.held(keys_of([kept, first, second])) == [Held.COPY] * 3, "the next start finds them whole"


async def test_a_full_disk_refuses_the_next_put_and_spares_the_one_that_is_synced(
    open_store: Open, faulty_disk: Any
) -> None:
    gate = threading.Event()
    sync = faulty_disk.sync
    faulty_disk.sync = lambda descriptor: (gate.wait(LIMIT_SECONDS), sync(descriptor))
    store = await open_store(disk=faulty_disk, segment_bytes=100_000)
    first, *more = make_blocks(4, 60_000)
    written = asyncio.Event()
    putting = asyncio.create_task(store.put([first], None, written.set))
    await signal_from(putting, written)
    faulty_disk.fail("write", errno.ENOSPC, after=1)
    with pytest.raises(StorageFullError):
        await store.put(more[:2])
    assert not putting.done()
    gate.set()
    await putting
    await store.put(more)
    assert await store.get_many(keys_of([first, *more])) == [block.data for block in [first, *more]]


async def test_puts_that_come_while_one_is_written_share_one_sync(open_store: Open, faulty_disk: Any) -> None:
    store = await open_store(disk=faulty_disk)
    blocks = make_blocks(64, 5000)
    await store.put([make_block(999, 100)])
    before = faulty_disk.calls.count("sync")
    await asyncio.gather(*(store.put([block]) for block in blocks))
    assert faulty_disk.calls.count("sync") - before <= 2
    assert await store.held(keys_of(blocks)) == [Held.COPY] * 64


async def test_closing_finishes_what_was_submitted(open_store: Open) -> None:
    store = await open_store()
    blocks = make_blocks(20, 50_000)
    puts = [asyncio.create_task(store.put([block])) for block in blocks]
    await asyncio.sleep(0)
    await store.close()
    await asyncio.gather(*puts)
    again = await open_store()
    assert await again.held(keys_of(blocks)) == [Held.COPY] * 20


async def longest_stall(work: Awaitable[Any]) -> float:
    """Return the most CPU seconds that the event loop's thread spent on one turn while `work` ran."""
    worst, task = 0.0, asyncio.ensure_future(work)
    while not task.done():
        start = time.thread_time()
        await asyncio.sleep(0.001)
        worst = max(worst, time.thread_time() - start)
    await task
    return worst


@pytest.mark.slow
@pytest.mark.release_cases(spare=1)
@pytest.mark.parametrize("what", ["put", "get", "held", "delete", "verify"])
async def test_the_event_loop_is_never_away_for_long(open_store: Open, tmp_path: Path, what: str) -> None:
    assert await stall_of(what, await open_store(tmp_path / "store")) < 0.15 * measure_slowness()


async def stall_of(what: str, store: SqliteStorage) -> float:
    large, small = make_blocks(64, 1 << 20), make_blocks(3000, 500)
    await store.put(small)
    if what != "put":
        await store.put(large)

    async def verify() -> None:
        async for _ in store.verify():
            pass

    work: dict[str, Callable[[], Awaitable[Any]]] = {
        "put": lambda: store.put(large),
        "get": lambda: store.get_many(keys_of(large + small)),
        "held": lambda: store.held(keys_of(small) * 50),
        "delete": lambda: store.delete(keys_of(large + small)),
        "verify": verify,
    }
    return await longest_stall(work[what]())


async def test_links_of_many_small_files_share_their_commits(open_store: Open, tmp_path: Path) -> None:
    store, commits = await open_store(), 0
    blocks = make_blocks(100, 500)
    for index, block in enumerate(blocks):
        (tmp_path / str(index)).write_bytes(block.data)
    commit = store._opened.writer._committer.commit

    async def counted(group: object) -> None:
        nonlocal commits
        commits += 1
        await commit(group)

    store._opened.writer._committer.commit = counted
    links = [store.link(tmp_path / str(i), [FileSlice(block.key, 0, 500)]) for i, block in enumerate(blocks)]
    await asyncio.gather(*links)
    assert commits < 30
    assert await store.held(keys_of(blocks)) == [Held.LINKED] * 100


@pytest.mark.parametrize("seed", range(8))
async def test_changes_submitted_at_once_take_effect_in_their_order(
    open_store: Open, tmp_path: Path, seed: int
) -> None:
    """Whatever is grouped with whatever: the outcome is that of doing one after the other."""
    store, dice = await open_store(group_bytes=100_000), random.Random(seed)
    blocks = make_blocks(12, 3000)
    slices = {piece.key: piece for piece in write_file(tmp_path / "file", blocks)}
    expected = dict.fromkeys(keys_of(blocks), Held.NO)
    work = []
    for _ in range(60):
        some = dice.sample(blocks, dice.randint(1, 5))
        what = dice.choice(("put", "link", "delete"))
        if what == "put":
            work.append(store._opened.writer.submit(PutBlocks(some, None)))
            expected |= dict.fromkeys(keys_of(some), Held.COPY)
        elif what == "link":
            stamp = store._disk.stamp_of_path(bytes(tmp_path / "file"))
            pieces = [slices[block.key] for block in some]
            work.append(store._opened.writer.submit(LinkFile(bytes(tmp_path / "file"), stamp, pieces)))
            expected |= {key: Held.LINKED for key in keys_of(some) if expected[key] is Held.NO}
        else:
            work.append(store._opened.writer.submit(DeleteBlocks(keys_of(some))))
            expected |= dict.fromkeys(keys_of(some), Held.NO)
    await asyncio.gather(*work)
    assert dict(zip(expected, await store.held(list(expected)), strict=True)) == expected
    owned = [key for key, held in expected.items() if held is not Held.NO]
    assert all(await store.get_many(owned))
    usage = store.usage()
    assert usage.block_count == len(owned)
    assert usage.linked_bytes == 3000 * sum(held is Held.LINKED for held in expected.values())
