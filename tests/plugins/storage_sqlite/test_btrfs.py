"""The store on a real btrfs, which keeps a whole extent while any part of it is in use."""

import asyncio
import random
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest
from disks.file_systems import Disks, used_bytes
from waits import LIMIT_SECONDS

from ralnode.api import Block, StorageFullError
from ralnode.api.limits import GIB, MIB
from ralnode.dag import cid
from ralnode_storage_sqlite.disk import Disk

pytestmark = pytest.mark.slow


class TrustingDisk(Disk):
    """Counts every hole as free space, as 0.1.0 does."""

    def holes_free_space(self, folder: Path) -> bool:
        return True


@pytest.fixture
def btrfs(tmp_path: Path) -> Iterator[Path]:
    with Disks(tmp_path) as disks:
        yield disks.mount("btrfs", GIB)


def blocks_of(count: int, size_bytes: int = MIB) -> list[Block]:
    contents = (random.Random(seed).randbytes(size_bytes) for seed in range(count))
    return [Block(cid.make(cid.RAW, data), data) for data in contents]


async def until_df_shows(store, place: Path, bytes_max: int) -> None:
    async with asyncio.timeout(LIMIT_SECONDS):
        while max((await store.measure()).used_bytes, await asyncio.to_thread(used_bytes, place)) > bytes_max:
            await asyncio.sleep(0.1)


@pytest.mark.release_cases(spare=1)
@pytest.mark.parametrize("gone_of_eight", [2, 7])
async def test_deleting_scattered_blocks_frees_their_space(btrfs, open_store, gone_of_eight) -> None:
    store, blocks = await open_store(btrfs, capacity_bytes=4 * GIB), blocks_of(56)
    await store.put(blocks)
    before_bytes = used_bytes(btrfs)
    kept = [block for index, block in enumerate(blocks) if index % 8 >= gone_of_eight]
    gone_count = await store.delete([block.key for block in blocks if block not in kept])
    await until_df_shows(store, btrfs, before_bytes - (gone_count - 2) * MIB)
    assert await store.get_many([block.key for block in kept]) == [block.data for block in kept]


@pytest.mark.release_cases(spare=1)
@pytest.mark.parametrize("limit", [{}, {"capacity_bytes": 20 * MIB}, {"disk_floor_bytes": 2 * GIB}], ids=str)
async def test_old_holes_are_freed_also_beyond_the_limits(btrfs, open_store, limit) -> None:
    old, blocks = await open_store(btrfs, capacity_bytes=4 * GIB, disk=TrustingDisk()), blocks_of(56)
    await old.put(blocks)
    await old.delete([block.key for index, block in enumerate(blocks) if index % 8])
    await old.close()
    assert used_bytes(btrfs) > 56 * MIB
    store = await open_store(btrfs, **limit)
    await until_df_shows(store, btrfs, 20 * MIB)
    assert await store.get_many([block.key for block in blocks[::8]]) == [block.data for block in blocks[::8]]


async def test_evicting_scattered_cache_keeps_the_disk_within_the_capacity(btrfs, open_store) -> None:
    empty_bytes, stored = used_bytes(btrfs), 0
    store, blocks = await open_store(btrfs, capacity_bytes=64 * MIB), blocks_of(640, MIB // 8)
    with suppress(StorageFullError):
        while True:
            await store.put(blocks[stored : stored + 8])
            stored += 8
    await store.release([block.key for block in blocks[:stored:3]])
    await store.put(blocks[stored : stored + 96])
    await store.close()
    assert used_bytes(btrfs) - empty_bytes <= 64 * MIB
