"""Reading with blocks that have to be waited for."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import aclosing

import pytest

from ralnode.dag.drive import drive, read_file
from ralnode.dag.errors import MissingBlockError
from ralnode.dag.path import read_node
from ralnode.dag.profile import Profile
from ralnode.testing.content import Blocks, build_file, content

SMALL = Profile("small", chunk_bytes=1000, max_links=5)
FILM = content("film", 100_000)


class Store:
    """Has the first `ready_count` leaves at once; those who ask for others wait, and are slow to give up."""

    def __init__(self, ready_count: int = 1000) -> None:
        self.blocks: Blocks = {}
        self.root = build_file(self.blocks, FILM, SMALL).cid
        self.ready_count = ready_count
        self.asked: list[int] = []
        self.waiting_count = 0

    async def get(self, keys: Sequence[bytes]) -> Sequence[bytes | None]:
        found = [self.blocks.get(key) for key in keys]
        leaves = [block for block in found if block is not None and len(block) == SMALL.chunk_bytes]
        if leaves:
            self.asked.append(len(leaves))
        if sum(self.asked) > self.ready_count:
            self.waiting_count += 1
            try:
                await asyncio.Event().wait()
            finally:
                await asyncio.sleep(0)
                self.waiting_count -= 1
        return found


async def test_a_file_comes_in_order_with_one_window_fetched_ahead() -> None:
    store = Store()
    found = await drive(read_node(store.root), store.get)
    async with aclosing(read_file(found, 500, 99_000, store.get, window_bytes=10 * 64 * 1024)) as contents:
        first = await anext(contents)
        assert store.asked[0] == 10 and len(store.asked) <= 2
        assert first + b"".join([each async for each in contents]) == FILM[500:99_500]


async def test_closing_a_file_ends_the_fetch_that_is_under_way() -> None:
    store = Store(ready_count=10)
    found = await drive(read_node(store.root), store.get)
    contents = read_file(found, 0, len(FILM), store.get, window_bytes=10 * 64 * 1024)
    assert await anext(contents) == FILM[:1000]
    while not store.waiting_count:
        await asyncio.sleep(0)
    await contents.aclose()
    assert store.waiting_count == 0, "the fetch goes on behind the back of the one who closed it"


async def test_a_missing_leaf_is_an_error() -> None:
    store = Store()
    found = await drive(read_node(store.root), store.get)
    del store.blocks[next(key for key, block in store.blocks.items() if block == FILM[3000:4000])]
    with pytest.raises(MissingBlockError):
        [each async for each in read_file(found, 0, len(FILM), store.get, window_bytes=8 << 20)]
