"""The check of all blocks that runs by itself: when it begins, where it goes on, and what a person may do to it."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator

import pytest
from stand_ins.memory_storage import VERIFY_BATCH_BLOCKS, MemoryStorage

from ralnode.api import Block, RefusedError, Storage, StorageError, VerifyProgress
from ralnode.blocks.scrub import VerifyJob
from ralnode.dag import cid

DAY_MS = 24 * 3600 * 1000
COUNT = 4 * VERIFY_BATCH_BLOCKS


class Clock:
    def __init__(self) -> None:
        self.ms = 1_800_000_000_000

    def __call__(self) -> int:
        return self.ms


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
async def storage() -> MemoryStorage:
    storage = MemoryStorage(10**9)
    await storage.open(lambda keys: None)
    datas = [b"%d" % number for number in range(COUNT)]
    await storage.put([Block(cid.make(cid.RAW, data), data) for data in datas])
    return storage


async def started(storage: Storage, clock: Clock, seed: int = 1) -> VerifyJob:
    job = VerifyJob(lambda: storage, clock, random.Random(seed))
    await job.load()
    return job


async def one_report(job: VerifyJob) -> None:
    """Begins the check that is due, and pauses it after its first blocks."""
    job.begin_if_due()
    job.pause()
    while not job.state.progress.checked_count:
        await asyncio.sleep(0)
    assert job.state.progress.checked_count == VERIFY_BATCH_BLOCKS


async def until(job: VerifyJob, state: str) -> None:
    while job.state.state != state:
        await asyncio.sleep(0)
    if state == "done":
        await job.close()  # waits for its last note


async def test_a_new_store_is_checked_after_about_a_month_and_then_every_month(
    storage: MemoryStorage, clock: Clock
) -> None:
    job = await started(storage, clock)
    for _ in range(3):
        begun_ms = clock.ms
        while job.state.state in ("idle", "done"):
            clock.ms += DAY_MS
            job = await started(storage, clock)  # a machine that is started every morning
            job.begin_if_due()
        assert 24 <= (clock.ms - begun_ms) / DAY_MS <= 37
        await until(job, "done")
        assert job.state.status.checked_count == COUNT and job.state.ended_unix_ms == clock.ms


async def test_machines_do_not_do_it_on_the_same_day(storage: MemoryStorage, clock: Clock) -> None:
    due = set()
    for seed in range(20):
        await storage.save_state({b"verify": None})
        due.add((await started(storage, clock, seed)).state.due_unix_ms // DAY_MS)
    assert len(due) > 5


async def test_it_goes_on_after_a_restart_where_it_was(storage: MemoryStorage, clock: Clock) -> None:
    bad = cid.make(cid.RAW, b"1")
    storage.flip_bit(bad)
    job = await started(storage, clock)
    clock.ms += 40 * DAY_MS
    await one_report(job)
    await job.close()
    read: list[int] = []
    again = await started(Watched(storage, read), clock)
    again.begin_if_due()
    await until(again, "done")
    assert read[0] == 2 * VERIFY_BATCH_BLOCKS, "nothing is read a second time"
    assert (again.state.progress.checked_count, again.state.bad_count) == (COUNT, 1)


class Watched(MemoryStorage):
    """Tells how far each report was."""

    def __init__(self, storage: MemoryStorage, read: list[int]) -> None:
        self.__dict__ = storage.__dict__
        self.read = read

    async def verify(self, *, bytes_per_second: int | None = None, after: bytes = b"") -> AsyncIterator[VerifyProgress]:
        async for progress in super().verify(bytes_per_second=bytes_per_second, after=after):
            self.read.append(progress.checked_count)
            yield progress


async def test_who_asks_for_a_check_gets_a_whole_one_also_while_the_monthly_one_runs(
    storage: MemoryStorage, clock: Clock
) -> None:
    read: list[int] = []
    job = await started(Watched(storage, read), clock)
    clock.ms += 40 * DAY_MS
    await one_report(job)
    await job.start()
    with pytest.raises(RefusedError, match="already running"):
        await job.start()
    await until(job, "done")
    assert read[:2] == [VERIFY_BATCH_BLOCKS, VERIFY_BATCH_BLOCKS] and read[-1] == COUNT


async def test_of_two_who_ask_at_once_while_the_monthly_one_runs_one_gets_it(
    storage: MemoryStorage, clock: Clock
) -> None:
    read: list[int] = []
    job = await started(Watched(storage, read), clock)
    clock.ms += 40 * DAY_MS
    await one_report(job)

    async def ask() -> None:
        await job.start()
        job.pause()

    asked = [asyncio.ensure_future(ask()) for _ in range(2)]
    while not all(each.done() for each in asked):
        job.begin_if_due()  # the look for a check that is due comes at any moment
        await asyncio.sleep(0)
    assert [type(each.exception()) for each in asked] == [type(None), RefusedError]
    job.resume()
    await until(job, "done")
    assert read == [VERIFY_BATCH_BLOCKS * n for n in (1, 1, 2, 3, 4)]


async def test_one_that_was_stopped_goes_on_a_day_later(storage: MemoryStorage, clock: Clock) -> None:
    job = await started(storage, clock)
    clock.ms += 40 * DAY_MS
    job.begin_if_due()
    await job.stop()
    job.begin_if_due()
    assert job.state.state == "stopped"
    clock.ms += DAY_MS
    job.begin_if_due()
    await until(job, "done")


async def test_a_clock_that_was_years_ahead_does_not_put_it_off_for_years(storage: MemoryStorage, clock: Clock) -> None:
    clock.ms += 3000 * DAY_MS
    await started(storage, clock)
    clock.ms -= 3000 * DAY_MS
    job = await started(storage, clock)
    job.begin_if_due()
    await until(job, "done")
    assert job.state.due_unix_ms < clock.ms + 37 * DAY_MS


async def test_a_check_that_fails_is_tried_again_a_day_later(clock: Clock, storage: MemoryStorage) -> None:
    job = await started(Broken(storage), clock)
    clock.ms += 40 * DAY_MS
    job.begin_if_due()
    await until(job, "failed")
    assert "no disk" in job.state.reason
    assert job.state.due_unix_ms == clock.ms + DAY_MS


class Broken(MemoryStorage):
    def __init__(self, storage: MemoryStorage) -> None:
        self.__dict__ = storage.__dict__

    async def verify(self, *, bytes_per_second: int | None = None, after: bytes = b"") -> AsyncIterator[VerifyProgress]:
        raise StorageError("no disk")
        yield


async def test_a_check_that_found_no_blocks_is_none(clock: Clock) -> None:
    empty = MemoryStorage(10**9)
    await empty.open(lambda keys: None)
    job = await started(empty, clock)
    await job.start()
    await until(job, "done")
    assert job.state.status.ended_unix_ms == 0
