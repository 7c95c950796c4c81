"""The blocks that an earlier run has staged stay until the node ends the grace, and give way afterwards."""

import asyncio

import pytest
from waits import LIMIT_SECONDS

from ralnode.api import Held, StorageFullError
from ralnode.blocks import staging_grace
from ralnode.testing.store_under_test import BLOCK_BYTES, CAPACITY_BYTES, keys_of, make_blocks
from ralnode_storage_sqlite import evictor

pytestmark = pytest.mark.slow

STAGED = make_blocks(8, first_seed=100)
NEW = make_blocks(4, first_seed=5000)


@pytest.fixture
async def restart(make_store, tmp_path):
    """Return a function that closes the store if it is open, and opens it with a grace. `STAGED` is in a full store."""
    stores = []

    async def start():
        if stores:
            await stores.pop().close()
        stores.append(make_store(tmp_path, CAPACITY_BYTES))
        stores[0].begin_grace()
        await stores[0].open(lambda _keys: None)
        return stores[0]

    store = await start()
    await store.put(STAGED, staged=True)
    with pytest.raises(StorageFullError):
        for seed in range(1000, 2000):
            await store.put(make_blocks(1, first_seed=seed))
    yield start
    await stores.pop().close()


async def test_staged_blocks_outlast_several_restarts_within_the_grace(restart, monkeypatch):
    monkeypatch.setattr(evictor, "_GRACE_WAIT_SECONDS_MAX", 0.0)
    for number in range(3):
        store = await restart()
        await store.save_state({b"a change that saves the clock": bytes([number])})
        with pytest.raises(StorageFullError):
            await store.put(NEW)
        await store.set_capacity(CAPACITY_BYTES // 2)
        await store.delete(keys_of(STAGED))
        assert await store.get_many(keys_of(STAGED)) == [block.data for block in STAGED]
    await store.end_grace()
    assert await store.held(keys_of(STAGED)) == [Held.NO] * len(STAGED)


async def test_a_write_waits_for_the_room_of_the_blocks_that_nobody_reclaims(restart):
    store = await restart()
    writing = asyncio.create_task(store.put(NEW[:2]))
    await store.put(STAGED[:3], staged=True)
    assert not writing.done()
    await store.end_grace()
    await writing
    await store.set_capacity(CAPACITY_BYTES // 2)
    assert await store.held(keys_of(STAGED)) == [Held.CACHED] * 3 + [Held.NO] * 5


async def test_ordinary_cache_gives_way_during_the_grace(restart):
    store = await restart()
    await store.release(keys_of(make_blocks(6, first_seed=1000)))
    await store.put(NEW)
    assert await store.held(keys_of(STAGED)) == [Held.CACHED] * len(STAGED)


async def test_blocks_that_were_staged_within_a_grace_give_way_after_the_next_one(restart):
    await (await restart()).put(STAGED, staged=True)
    store = await restart()
    await store.end_grace()
    assert store.usage().cache_bytes == len(STAGED) * BLOCK_BYTES


async def test_reopening_the_index_for_a_repair_keeps_the_blocks_staged(open_store):
    store = await open_store()
    await store.put(STAGED, staged=True)
    await store._reopen(lambda _line: None)
    assert store.usage().cache_bytes == 0


async def test_the_grace_lasts_while_an_owner_reclaims_its_blocks(restart, monkeypatch):
    monkeypatch.setattr(staging_grace, "GRACE_SECONDS", 0.0)
    store = await restart()
    grace = staging_grace.StagingGrace(store)
    await store.set_capacity(CAPACITY_BYTES // 2)
    with grace.reclaiming():
        running = asyncio.create_task(grace.run())
        for block in STAGED[:3]:
            assert await store.get(block.key) == block.data
            await store.put([block], staged=True)
    await asyncio.wait_for(running, LIMIT_SECONDS)
    assert await store.held(keys_of(STAGED)) == [Held.CACHED] * 3 + [Held.NO] * 5
