"""State becomes durable in order, and a disk that takes nothing for now is tried again."""

import asyncio
from collections.abc import AsyncIterator

import pytest
from stand_ins.memory_storage import MemoryStorage
from waits import until

from ralnode.api import StorageError, StorageFullError
from ralnode.api.limits import MIB
from ralnode.core.loop.state_saver import StateSaver
from ralnode.engine.events import SaveState


class SlowStorage(MemoryStorage):
    """Every save waits until it is let through."""

    def __init__(self) -> None:
        super().__init__(MIB)
        self.saves: list[dict[bytes, bytes | None]] = []
        self.go = asyncio.Semaphore(0)
        self.error: StorageError | None = None

    async def save_state(self, items: dict[bytes, bytes | None]) -> None:  # type: ignore[override]
        await self.go.acquire()
        if self.error is not None:
            raise self.error
        await super().save_state(items)
        self.saves.append(dict(items))


class Bench:
    def __init__(self, storage: MemoryStorage) -> None:
        self.logged: list[str] = []
        self.saver = StateSaver(storage, lambda _level, text: self.logged.append(text), retry_seconds=0.01)
        self.task = asyncio.create_task(self.saver.run())


@pytest.fixture
async def storage() -> SlowStorage:
    made = SlowStorage()
    await made.open(lambda keys: None)
    return made


@pytest.fixture
async def bench(storage: SlowStorage) -> AsyncIterator[Bench]:
    made = Bench(storage)
    yield made
    made.task.cancel()


async def test_saves_that_come_meanwhile_are_joined_and_the_last_value_wins(storage: SlowStorage, bench: Bench) -> None:
    bench.saver.save(SaveState({b"a": b"1"}))
    for _ in range(20):
        await asyncio.sleep(0)
    bench.saver.save(SaveState({b"a": b"2", b"b": b"2"}))
    bench.saver.save(SaveState({b"a": b"3", b"b": None}))
    flushing = asyncio.create_task(bench.saver.flush())
    storage.go.release()
    for _ in range(20):
        await asyncio.sleep(0)
    assert not flushing.done()
    storage.go.release()
    await flushing
    assert storage.saves == [{b"a": b"1"}, {b"a": b"3", b"b": None}]


@pytest.mark.parametrize("read_only", [True, False])
async def test_a_disk_that_takes_nothing_is_a_state_and_is_tried_again(
    storage: SlowStorage, bench: Bench, read_only: bool
) -> None:
    storage.error = StorageError("fsync failed") if read_only else StorageFullError("no room")
    storage.faults.read_only_reason = "fsync failed" if read_only else ""
    bench.saver.save(SaveState({b"a": b"1", b"b": b"1"}))
    storage.go.release()
    await bench.saver.flush()
    storage.error, storage.faults.read_only_reason = None, ""
    bench.saver.save(SaveState({b"b": b"2"}))
    for _ in range(5):
        storage.go.release()
    await until(lambda: storage.load_state(b""), equals={b"a": b"1", b"b": b"2"}, pause_seconds=0.005)
    assert len([text for text in bench.logged if "cannot be saved" in text]) == 1
    assert bench.logged[-1] == "state can be saved again"


async def test_any_other_failure_of_the_store_ends_the_service(storage: SlowStorage, bench: Bench) -> None:
    storage.error = StorageError("the index is damaged")
    bench.saver.save(SaveState({b"a": b"1"}))
    storage.go.release()
    with pytest.raises(StorageError, match="the index is damaged"):
        await bench.task
