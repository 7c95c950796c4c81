"""The randomised test of `StorageContract` (storage_contract.py).

It applies random sequences of operations and crashes to a store, and compares it with storage_model.py after each step.
"""

from __future__ import annotations

import random
from pathlib import Path

import pytest

from ralnode.api import Block, Reservation, Storage, StorageFullError, Usage
from ralnode.api.limits import MIB
from ralnode.testing.storage_model import Model
from ralnode.testing.store_under_test import CAPACITY_BYTES, StoreUnderTest, keys_of, make_blocks

_STEPS = 60


class StorageLifeContract(StoreUnderTest):
    """A base class of `StorageContract`. Plugins subclass that instead."""

    @pytest.mark.parametrize("seed", range(6))
    async def test_no_life_loses_a_copy_or_a_staged_block_or_takes_more_than_the_capacity(
        self, store: Storage, data_dir: Path, seed: int
    ) -> None:
        rng, model = random.Random(seed), Model()
        blocks = make_blocks(60, 400_000)
        reservation: Reservation | None = None
        for _ in range(_STEPS):
            change = rng.choice(
                ["put", "stage", "keep", "release", "release", "delete", "wait", "reserve", "resize", "crash"]
            )
            numbers = rng.sample(range(len(blocks)), rng.randint(1, 8))
            if change == "wait":
                self.seconds += 2 * 24 * 60 * 60
                # The change stays uncertain: after a crash a store may keep staged blocks for longer.
                model.begin("wait a day", range(len(blocks)))
            elif change == "reserve":
                if reservation is not None:
                    await reservation.release()
                reservation = await _reserved(store, rng.randint(1, 6) * MIB)
            elif change == "resize":
                await store.set_capacity(rng.choice((CAPACITY_BYTES // 2, CAPACITY_BYTES, CAPACITY_BYTES)))
                assert _is_within(store.usage()) or not store.usage().cache_bytes, "cache goes at once"
            elif change == "crash":
                store, reservation = await self.crash(store, data_dir), None
                model.end("wait a day", range(len(blocks)))  # a crash ends all staging
            else:
                await _carry_out(store, model, change, numbers, [blocks[number] for number in numbers])
            await _check(store, model, blocks)
        await store.close()

    async def crash(self, storage: Storage, data_dir: Path) -> Storage:
        """Restart the store. Override this to skip the clean close, if that is possible in one process."""
        return await self.restart(storage, data_dir)


def _is_within(usage: Usage) -> bool:
    return usage.used_bytes + usage.reserved_bytes <= usage.capacity_bytes


async def _reserved(store: Storage, size_bytes: int) -> Reservation | None:
    try:
        return await store.reserve(size_bytes)
    except StorageFullError:
        return None


async def _carry_out(store: Storage, model: Model, change: str, numbers: list[int], blocks: list[Block]) -> None:
    if change in ("put", "stage"):
        try:
            await store.put(blocks, staged=change == "stage")
        except StorageFullError:
            return
    elif change == "keep":
        missing = await store.keep(keys_of(blocks))
        assert set(missing) == {
            block.key for number, block in zip(numbers, blocks, strict=True) if not model.is_here(number)
        }
    elif change == "release":
        await store.release(keys_of(blocks))
    else:
        await store.delete(keys_of(blocks))
    model.end(change, numbers)


async def _check(store: Storage, model: Model, blocks: list[Block]) -> None:
    usage = store.usage()
    for number, held in enumerate(await store.held(keys_of(blocks))):
        model.see(number, held)
    assert _is_within(usage) or usage.capacity_bytes < CAPACITY_BYTES, (
        "only a capacity that was lowered may be exceeded"
    )
    for number, data in enumerate(await store.get_many(keys_of(blocks))):
        assert data == (blocks[number].data if model.is_here(number) else None)
