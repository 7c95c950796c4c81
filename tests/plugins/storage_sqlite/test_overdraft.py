"""A full store takes a bounded overdraft, which is paid back by what it frees."""

import pytest

from ralnode.api import StorageFullError
from ralnode.api.limits import MIB
from ralnode.testing.store_under_test import keys_of, make_block


async def overdraw(store, first_seed):
    """Put blocks of 1 MiB as an overdraft until one is refused, and return those that were taken."""
    taken = []
    for seed in range(first_seed, first_seed + 40):
        try:
            reservation = await store.reserve_overdraft(MIB)
        except StorageFullError:
            break
        taken.append(make_block(seed, MIB))
        await store.put(taken[-1:], reservation)
        await reservation.release()
    return taken


@pytest.mark.slow
async def test_a_store_beyond_its_capacity_grows_by_the_overdraft_and_no_further(open_store):
    store, held = await open_store(capacity_bytes=64 * MIB), [make_block(seed, MIB) for seed in range(30)]
    await store.put(held)
    await store.set_capacity(10 * MIB)
    before_bytes = store.usage().used_bytes

    assert len(await overdraw(store, 100)) == 15
    assert store.usage().used_bytes <= before_bytes + 16 * MIB
    assert store.usage().reserved_bytes == 0
    with pytest.raises(StorageFullError):
        await store.put([make_block(99, 100)])

    await store.delete(keys_of(held[:4]))
    assert len(await overdraw(store, 200)) == 4


async def test_overdrafts_that_are_reserved_at_once_share_the_limit(open_store):
    store = await open_store(capacity_bytes=10 * MIB)
    first = await store.reserve_overdraft(10 * MIB)
    with pytest.raises(StorageFullError, match="Raise the capacity"):
        await store.reserve_overdraft(10 * MIB)
    await first.release()
    await (await store.reserve_overdraft(10 * MIB)).release()
