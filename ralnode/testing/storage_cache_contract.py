"""The tests of `StorageContract` (storage_contract.py) about copies, cache and staged blocks.

They check which blocks a store evicts when it needs space, in which order, and how it lists and finds blocks.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

import pytest

from ralnode.api import Block, Held, ListsHeld, Storage, StorageFullError
from ralnode.api.limits import KIB, MIB
from ralnode.dag import cid
from ralnode.testing.store_under_test import (
    BLOCK_BYTES,
    CAPACITY_BYTES,
    StoreUnderTest,
    keys_of,
    make_block,
    make_blocks,
    write_file,
)

_DAY_SECONDS: Final = 24 * 60 * 60


class StorageCacheContract(StoreUnderTest):
    """A base class of `StorageContract`. Plugins subclass that instead."""

    async def test_released_copies_are_cache_that_is_served_and_can_be_kept_again(
        self, store: Storage, data_dir: Path
    ) -> None:
        blocks = make_blocks(4)
        await store.put(blocks)
        await store.release(keys_of(blocks[:3]))
        assert await store.held(keys_of(blocks)) == [*[Held.CACHED] * 3, Held.COPY]
        assert store.usage().cache_bytes == 3 * BLOCK_BYTES
        assert await store.get_many(keys_of(blocks)) == [block.data for block in blocks]
        again = await self.restart(store, data_dir)
        assert await again.held(keys_of(blocks)) == [*[Held.CACHED] * 3, Held.COPY]
        assert await again.keep(keys_of(blocks[:2])) == []
        assert await again.held(keys_of(blocks)) == [Held.COPY, Held.COPY, Held.CACHED, Held.COPY]
        assert again.usage().cache_bytes == BLOCK_BYTES
        await again.put(blocks)
        assert await again.held(keys_of(blocks)) == [Held.COPY] * 4
        assert (again.usage().cache_bytes, again.usage().block_count) == (0, 4)
        await again.close()

    async def test_keep_names_what_is_not_here(self, store: Storage, tmp_path: Path) -> None:
        here, linked, unknown = make_blocks(3)
        await store.put([here], staged=True)
        await store.link(tmp_path / "file", write_file(tmp_path / "file", [linked]))
        assert set(await store.keep(keys_of([here, linked, unknown]))) == {linked.key, unknown.key}
        assert await store.held(keys_of([here, linked, unknown])) == [Held.COPY, Held.LINKED, Held.NO]

    async def test_cache_goes_for_new_blocks_and_copies_never_do(self, store: Storage) -> None:
        taken = await self.fill(store)
        cached, copies = taken[: len(taken) // 2], taken[len(taken) // 2 :]
        await store.release(keys_of(cached))
        fresh = make_blocks(len(cached) // 2, first_seed=5000)
        for block in fresh:
            await store.put([block])
            usage = store.usage()
            assert usage.used_bytes + usage.reserved_bytes <= CAPACITY_BYTES
        assert await store.get_many(keys_of(copies + fresh)) == [block.data for block in copies + fresh]
        assert Held.NO in await store.held(keys_of(cached))
        assert Held.CACHED in await store.held(keys_of(cached)), "no more goes than is needed"

    async def test_a_put_that_needs_room_does_not_lose_what_it_brings_again(self, store: Storage) -> None:
        taken = await self.fill(store)
        await store.release(keys_of(taken[:8]))
        wanted = [*taken[:2], *make_blocks(3, first_seed=5000)]
        await store.put(wanted)
        assert await store.held(keys_of(wanted)) == [Held.COPY] * 5
        assert await store.get_many(keys_of(wanted)) == [block.data for block in wanted]

    async def test_cache_goes_for_a_reservation(self, store: Storage) -> None:
        taken = await self.fill(store)
        with pytest.raises(StorageFullError):
            await store.reserve(4 * MIB)
        await store.release(keys_of(taken[:24]))
        reservation = await store.reserve(4 * MIB)
        assert await store.held(keys_of(taken[24:])) == [Held.COPY] * len(taken[24:])
        await reservation.release()

    async def test_no_cache_goes_for_what_does_not_fit_anyway(self, store: Storage) -> None:
        taken = await self.fill(store)
        await store.release(keys_of(taken[:4]))
        with pytest.raises(StorageFullError):
            await store.reserve(CAPACITY_BYTES // 2)
        with pytest.raises(StorageFullError):
            await store.put(make_blocks(8, MIB, first_seed=9000))
        assert await store.held(keys_of(taken[:4])) == [Held.CACHED] * 4

    async def test_the_least_used_goes_first(self, store: Storage) -> None:
        taken = await self.fill(store)
        for group in (taken[10:20], taken[:10]):
            await store.release(keys_of(group))
            self.seconds += 100
        await store.get_many(keys_of(taken[10:15]))
        await store.put(make_blocks(3, first_seed=5000))
        held = await store.held(keys_of(taken[:20]))
        assert held[:15] == [Held.CACHED] * 15, "let go later, or read since"
        assert Held.NO in held[15:]

    async def test_what_was_read_once_has_a_second_chance_and_no_third(self, store: Storage) -> None:
        taken = await self.fill(store)
        await store.release(keys_of(taken[:16]))
        await store.get_many(keys_of(taken[:16]))
        await store.put(make_blocks(8, first_seed=5000))
        assert Held.NO in await store.held(keys_of(taken[:16]))

    async def test_after_a_restart_staged_blocks_are_cache_like_any_other(self, store: Storage, data_dir: Path) -> None:
        staged = make_blocks(12)
        await store.put(staged, staged=True)
        store = await self.restart(store, data_dir)
        assert store.usage().cache_bytes == 12 * BLOCK_BYTES
        assert await store.keep(keys_of(staged)) == []
        await store.close()

    async def test_staged_blocks_stay_for_a_day(self, store: Storage) -> None:
        staged = make_blocks(12, first_seed=100)
        await store.put(staged, staged=True)
        assert await store.held(keys_of(staged)) == [Held.CACHED] * 12
        assert store.usage().cache_bytes == 0, "it does not go when room is needed"
        await self.fill(store)
        self.seconds += _DAY_SECONDS - 60
        with pytest.raises(StorageFullError):
            await store.put(make_blocks(4, first_seed=5000))
        assert await store.get_many(keys_of(staged)) == [block.data for block in staged]
        self.seconds += 2 * _DAY_SECONDS
        assert store.usage().cache_bytes == 12 * BLOCK_BYTES
        await store.put(make_blocks(4, first_seed=5000))
        assert Held.NO in await store.held(keys_of(staged))
        await store.close()

    async def test_staged_blocks_that_are_kept_are_copies_for_good(self, store: Storage) -> None:
        blocks = make_blocks(4, first_seed=100)
        await store.put(blocks, staged=True)
        assert await store.keep(keys_of(blocks)) == []
        self.seconds += 3 * _DAY_SECONDS
        await self.fill(store)
        assert await store.held(keys_of(blocks)) == [Held.COPY] * 4
        assert await store.delete(keys_of(blocks)) == 4
        assert await store.held(keys_of(blocks)) == [Held.NO] * 4

    async def test_what_a_failed_add_has_staged_gives_way_and_copies_stay(self, store: Storage) -> None:
        copy, *staged = make_blocks(13, first_seed=100)
        await store.put([copy])
        await store.put([copy, *staged], staged=True)
        await store.release(keys_of([copy, *staged]), staged_only=True)
        assert await store.held(keys_of([copy, *staged])) == [Held.COPY] + [Held.CACHED] * 12
        assert store.usage().cache_bytes == 12 * BLOCK_BYTES
        await self.fill(store)
        assert await store.held(keys_of([copy, *staged])) == [Held.COPY] + [Held.NO] * 12

    async def test_staging_what_is_here_leaves_it_what_it_is(self, store: Storage) -> None:
        copy, cached = make_blocks(2, first_seed=100)
        await store.put([copy, cached])
        await store.release([cached.key])
        before = store.usage().used_bytes
        await store.put([copy, cached], staged=True)
        assert await store.held(keys_of([copy, cached])) == [Held.COPY, Held.CACHED]
        assert store.usage().used_bytes - before < BLOCK_BYTES
        await self.fill(store)
        assert await store.held(keys_of([copy, cached])) == [Held.COPY, Held.CACHED], "an add relies on it"

    async def test_deleting_leaves_what_an_add_relies_on_as_cache(self, store: Storage, data_dir: Path) -> None:
        staged, copy, cached, other = blocks = make_blocks(4)
        await store.put([copy, cached, other])
        await store.release([cached.key])
        await store.put([staged, copy], staged=True)
        assert await store.delete(keys_of(blocks)) == 4
        store = await self.restart(store, data_dir)
        assert await store.held(keys_of(blocks)) == [Held.CACHED, Held.CACHED, Held.NO, Held.NO]
        assert await store.keep(keys_of([staged, copy])) == []
        await store.release([copy.key])
        assert await store.delete(keys_of([staged, copy])) == 2
        assert await store.held(keys_of(blocks)) == [Held.NO] * 4, "nothing relies on them any more"
        await store.close()

    async def test_the_room_that_is_told_is_there(self, store: Storage) -> None:
        """Compare `room_bytes` of an empty, a partly filled and a full store with what really fits."""
        for size_bytes in (BLOCK_BYTES, 64 * KIB):
            reported = [store.usage().room_bytes] if size_bytes == BLOCK_BYTES else []
            taken = make_blocks(8, size_bytes, first_seed=size_bytes)
            await store.put(taken)
            reported.append(store.usage().room_bytes)
            taken += await self.fill(store, size_bytes)
            content_bytes = len(taken) * size_bytes
            for room_bytes in (*reported, store.usage().room_bytes):
                assert room_bytes <= content_bytes <= room_bytes + size_bytes + CAPACITY_BYTES // 100
            await store.delete(keys_of(taken))

    async def test_blocks_are_found_by_their_short_keys(self, store: Storage, tmp_path: Path) -> None:
        blocks = make_blocks(2500, 50)
        data = make_block(1).data
        odd = [Block(cid.make(codec, data), data) for codec in (cid.DAG_PB, cid.DAG_CBOR, cid.DAG_JSON)]
        linked = make_blocks(2, first_seed=9000)
        await store.put(blocks + odd)
        await store.link(tmp_path / "file", write_file(tmp_path / "file", linked))
        asked = [*keys_of(blocks[::7]), odd[0].key, linked[1].key, *keys_of(make_blocks(20, 50, first_seed=4000))]
        found = await store.find(cid.short_keys(asked))
        assert sorted(found) == sorted([*keys_of(blocks[::7]), *keys_of(odd), linked[1].key])
        assert list(await store.find(cid.short_keys([]))) == []

    @pytest.mark.parametrize("count", [6, 450])
    async def test_blocks_are_listed_by_ranges_of_short_keys(self, store: Storage, tmp_path: Path, count: int) -> None:
        if not isinstance(store, ListsHeld):
            pytest.skip("the store does not list its blocks in bulk")
        linked, *blocks = make_blocks(count, 100)
        twin = Block(cid.make(cid.DAG_PB, blocks[0].data), blocks[0].data)
        other = Block(cid.make(cid.DAG_CBOR, b"other"), b"other")
        await store.put([*blocks, twin, other])
        await store.release(keys_of([*blocks[:3], other]))
        await store.link(tmp_path / "file", write_file(tmp_path / "file", [linked]))
        kinds = {linked: 2, other: 1, **dict.fromkeys(blocks, 3), **dict.fromkeys(blocks[1:3], 1)}
        expected = sorted((cid.short_key(block.key), kind) for block, kind in kinds.items())
        low, high = expected[1][0], expected[-2][0]
        for first, last in [(0, 2**64 - 1), (low, high), (low + 1, high - 1), (low, low), (0, 0)]:
            keys, found = await store.held_between(first, last)
            assert (keys.dtype.name, found.dtype.name) == ("uint64", "uint8")
            inside = [pair for pair in expected if first <= pair[0] <= last]
            assert list(zip(keys.tolist(), found.tolist(), strict=True)) == inside
        assert (await store.copies()).tolist() == [key for key, kind in expected if kind == 3]

    async def test_after_the_index_was_rebuilt_everything_is_a_copy_or_known_as_cache(self, store: Storage) -> None:
        copy, cached = make_blocks(2)
        await store.put([copy, cached])
        await store.release([cached.key])
        await store.rebuild_index(lambda _done, _total: None)
        assert (await store.held([copy.key]))[0] is Held.COPY
        assert (await store.held([cached.key]))[0] in (Held.COPY, Held.CACHED)
