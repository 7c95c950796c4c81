"""`GroupWriter` does not wait for the disk, bounds its memory, and reports only blocks that are durable."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Any, cast

import pytest
from waits import LIMIT_SECONDS

from ralnode.api import Block, BlockKey, Reservation, Storage, StorageError
from ralnode.blocks.writer import GroupWriter, MemoryBudget
from ralnode.core.limits import GROUPS_UNDER_WAY_MAX
from ralnode.testing.store_under_test import make_block

BLOCK_BYTES = 1000
GROUP_BYTES = 4 * BLOCK_BYTES


class SlowStore:
    """Writes when `writes` is set, makes durable when `syncs` is set."""

    def __init__(self, *, writes: bool = True, syncs: bool = False) -> None:
        self.writes, self.syncs = asyncio.Event(), asyncio.Event()
        self.taken: list[BlockKey] = []
        self.error: Exception | None = None
        for event, is_set in ((self.writes, writes), (self.syncs, syncs)):
            if is_set:
                event.set()

    async def put(
        self,
        blocks: Sequence[Block],
        reservation: Reservation | None = None,
        written: Callable[[], None] | None = None,
        *,
        staged: bool = False,
    ) -> None:
        self.taken += [block.key for block in blocks]
        await self.writes.wait()
        if self.error is not None:
            raise self.error
        if written is not None:
            written()
        await self.syncs.wait()


class StoredBlocks:
    def __init__(self) -> None:
        self.keys: list[BlockKey] = []
        self.size_bytes = 0

    async def __call__(self, keys: Sequence[BlockKey], size_bytes: int) -> None:
        self.keys += keys
        self.size_bytes += size_bytes


def writer_to(store: SlowStore, stored: StoredBlocks, budget: MemoryBudget | None = None) -> GroupWriter:
    return GroupWriter(cast(Storage, store), None, stored, group_bytes=GROUP_BYTES, budget=budget)


def blocks(count: int, first: int = 0) -> list[Block]:
    return [make_block(first + number, BLOCK_BYTES) for number in range(count)]


async def at_rest() -> None:
    """Wait until every task that can make progress has done so."""
    for _ in range(20):
        await asyncio.sleep(0)


async def is_waiting(work: asyncio.Task[Any]) -> bool:
    await at_rest()
    return not work.done()


async def test_a_disk_that_syncs_slowly_does_not_hold_up_what_comes() -> None:
    store, stored, budget = SlowStore(), StoredBlocks(), MemoryBudget(2 * GROUP_BYTES)
    count = 4 * GROUPS_UNDER_WAY_MAX
    async with writer_to(store, stored, budget) as writer:
        await writer.add(blocks(count))
        assert len(store.taken) == count
        assert budget.held_bytes == 0
        more = asyncio.create_task(writer.add(blocks(4, count)))
        assert await is_waiting(more), "what is not durable is bounded, too"
        assert stored.keys == []
        store.syncs.set()
        await more
        await writer.finish()
    assert (sorted(stored.keys), stored.size_bytes) == (sorted(store.taken), (count + 4) * BLOCK_BYTES)


async def test_content_in_memory_is_bounded_over_all_writers() -> None:
    store, stored, budget = SlowStore(writes=False, syncs=True), StoredBlocks(), MemoryBudget(2 * GROUP_BYTES)
    async with writer_to(store, stored, budget) as one, writer_to(store, stored, budget) as other:
        adding = [asyncio.create_task(writer.add(blocks(20, first))) for writer, first in ((one, 0), (other, 100))]
        assert all([await is_waiting(each) for each in adding])
        assert budget.held_bytes <= 2 * GROUP_BYTES + BLOCK_BYTES
        store.writes.set()
        await asyncio.gather(*adding)
        await asyncio.gather(one.finish(), other.finish())
    assert (len(stored.keys), budget.held_bytes) == (40, 0)


async def test_a_writer_does_not_wait_for_what_others_gather() -> None:
    store, stored, budget = SlowStore(syncs=True), StoredBlocks(), MemoryBudget(GROUP_BYTES)
    async with writer_to(store, stored, budget) as idle, writer_to(store, stored, budget) as busy:
        await idle.add(blocks(3))
        await asyncio.wait_for(busy.add(blocks(40, 100)), LIMIT_SECONDS)
        await busy.finish()
        assert len(stored.keys) == 40
    assert budget.held_bytes == 0


@pytest.mark.parametrize("writes", [True, False])
async def test_leaving_waits_for_the_store_and_gives_up_what_was_only_gathered(writes: bool) -> None:
    store, stored, budget = SlowStore(writes=writes), StoredBlocks(), MemoryBudget()

    async def work() -> None:
        async with writer_to(store, stored, budget) as writer:
            await writer.add(blocks(6))
            await asyncio.Event().wait()

    working = asyncio.create_task(work())
    assert await is_waiting(working)
    working.cancel()
    assert await is_waiting(working), "no block may be stored after this was left"
    store.writes.set()
    store.syncs.set()
    with pytest.raises(asyncio.CancelledError):
        await working
    assert (len(store.taken), len(stored.keys), budget.held_bytes) == (4, 4, 0)


async def test_an_error_of_the_store_is_raised_and_no_block_is_reported() -> None:
    store, stored, budget = SlowStore(), StoredBlocks(), MemoryBudget()
    store.error = StorageError("the disk is gone")
    with pytest.raises(StorageError, match="the disk is gone"):
        async with writer_to(store, stored, budget) as writer:
            await writer.add(blocks(4))
            await writer.finish()
    assert (stored.keys, budget.held_bytes) == ([], 0)


class RecordingStore(SlowStore):
    """A store whose groups become durable separately, in any order. It records the documents that it was given, and
    with how many blocks.
    """

    def __init__(self) -> None:
        super().__init__(syncs=True)
        self.durable: list[asyncio.Event] = []
        self.documents: list[tuple[int, bytes]] = []
        self.failing: set[int] = set()

    async def put(
        self,
        blocks: Sequence[Block],
        reservation: Reservation | None = None,
        written: Callable[[], None] | None = None,
        *,
        staged: bool = False,
    ) -> None:
        number = len(self.durable)
        self.durable.append(asyncio.Event())
        await super().put(blocks, reservation, written, staged=staged)
        await self.durable[number].wait()
        if number in self.failing:
            raise StorageError("the disk is gone")

    async def save_state(self, items: Mapping[bytes, bytes | None]) -> None:
        self.documents += [(len(self.taken), name) for name in items]


class Work:
    """A write of three groups. Each adds a state document once it is durable."""

    def __init__(self, store: RecordingStore) -> None:
        self.names: list[bytes] = []
        self.writer = GroupWriter(cast(Storage, store), documents=self._documents, group_bytes=GROUP_BYTES)

    async def _documents(self) -> Mapping[bytes, bytes | None]:
        names, self.names = self.names, []
        return dict.fromkeys(names)

    async def add(self, number: int) -> None:
        await self.writer.add(blocks(4, 4 * number), then=lambda: self.names.append(b"%d" % number))


async def test_durable_groups_are_reported_in_order_and_their_documents_saved_with_the_next_group() -> None:
    store = RecordingStore()
    work = Work(store)
    async with work.writer:
        await work.add(0)
        await work.add(1)
        await at_rest()
        store.durable[1].set()
        await at_rest()
        assert work.names == [], "the first is missing still"
        store.durable[0].set()
        await at_rest()
        assert work.names == [b"0", b"1"]
        await work.add(2)
        await at_rest()
        assert store.documents == [(8, b"0"), (8, b"1")]
        store.durable[2].set()
        await work.writer.finish()
    assert store.documents[2:] == [(12, b"2")]


async def test_no_document_is_saved_for_groups_after_a_failed_one() -> None:
    store = RecordingStore()
    store.failing = {1}
    work = Work(store)
    with pytest.raises(StorageError, match="the disk is gone"):
        async with work.writer:
            for number in range(3):
                await work.add(number)
            await at_rest()
            for event in store.durable:
                event.set()
            await work.writer.finish()
    assert [name for _, name in store.documents] == [b"0"]
