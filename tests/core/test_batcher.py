"""`Batcher`: what is shared, and what never is."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

import pytest

from ralnode.core.batcher import Batcher


class Server:
    """Doubles numbers. 0 hangs, and a negative one fails."""

    def __init__(self) -> None:
        self.batches: list[list[int]] = []
        self.hangs, self.was_cancelled = asyncio.Event(), asyncio.Event()

    async def serve(self, items: Sequence[int]) -> list[int]:
        self.batches.append(list(items))
        if min(items) < 0:
            raise ValueError("negative")
        if 0 in items:
            self.hangs.set()
            try:
                await asyncio.Event().wait()
            finally:
                self.was_cancelled.set()
        return [2 * item for item in items]


async def test_requests_that_come_together_share_bounded_batches() -> None:
    batcher = Batcher((server := Server()).serve)
    assert await asyncio.gather(*map(batcher.ask, range(1, 41))) == list(range(2, 82, 2))
    assert list(map(len, server.batches)) == [32, 8]


async def test_a_stuck_batch_holds_up_no_later_one_and_ends_with_its_asker() -> None:
    batcher = Batcher((server := Server()).serve)
    stuck = asyncio.create_task(batcher.ask(0))
    await server.hangs.wait()
    assert await batcher.ask(1) == 2
    assert server.batches == [[0], [1]]
    stuck.cancel()
    await server.was_cancelled.wait()


async def test_an_asker_that_leaves_takes_no_other_with_it() -> None:
    batcher = Batcher(Server().serve)
    leaving, staying = (asyncio.create_task(batcher.ask(item)) for item in (1, 2))
    await asyncio.sleep(0)
    leaving.cancel()
    assert await staying == 4


async def test_an_item_can_be_answered_early_and_its_batch_ends_with_the_last_that_waits() -> None:
    batcher = Batcher((server := Server()).serve)
    stuck, early = (asyncio.create_task(batcher.ask(item)) for item in (0, 1))
    await server.hangs.wait()
    batcher.answer_early({1: 2})
    assert (await early, stuck.done()) == (2, False)
    stuck.cancel()
    await server.was_cancelled.wait()


async def test_an_error_reaches_its_batch_and_no_later_one() -> None:
    batcher = Batcher(Server().serve)
    with pytest.raises(ValueError, match="negative"):
        await batcher.ask(-1)
    assert await batcher.ask(3) == 6
