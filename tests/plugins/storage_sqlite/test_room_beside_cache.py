"""Cache does not shrink the room that a store offers, and the store can give all the room that it has offered."""

import pytest

from ralnode.testing.store_under_test import keys_of, make_blocks

pytestmark = pytest.mark.slow


async def pass_through(store, count, size_bytes):
    for first in range(0, count, 1000):
        blocks = make_blocks(1000, size_bytes, first)
        await store.put(blocks)
        await store.release(keys_of(blocks))


async def test_a_store_that_small_blocks_have_passed_through_offers_the_room_of_a_new_one(open_store):
    store = await open_store(capacity_bytes=200_000_000)
    new_bytes = store.usage().room_bytes
    await pass_through(store, 25_000, 200)
    assert 0.97 * new_bytes <= store.usage().room_bytes <= new_bytes
    await store.close()
    store = await open_store(capacity_bytes=200_000_000)
    assert 0.97 * new_bytes <= store.usage().room_bytes <= new_bytes


@pytest.mark.parametrize("size_bytes", [16, 200])
@pytest.mark.release_cases(spare=1, reason="the cases differ only in their sizes")
async def test_the_room_that_is_offered_beside_tiny_cached_blocks_can_be_filled(open_store, size_bytes):
    store = await open_store(capacity_bytes=30_000_000)
    await pass_through(store, 15_000, size_bytes)
    count = store.usage().room_bytes // 1_000_000
    assert count >= 20
    for block in make_blocks(count, 1_000_000, 100_000):
        await store.put([block])
        usage = store.usage()
        assert usage.used_bytes + usage.reserved_bytes <= usage.capacity_bytes
