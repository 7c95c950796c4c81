"""A store that is asked about many absent blocks stops looking them up, and still knows every block that it holds."""

import asyncio
import hashlib

import pytest
from waits import until

from ralnode.api import Block, FileSlice, Held
from ralnode.dag import cid
from ralnode_storage_sqlite import key_filter
from ralnode_storage_sqlite.index import Index

BLOCKS = [Block(cid.raw_key(hashlib.sha256(data).digest()), data) for data in (b"%08d" % each for each in range(600))]
KEYS = [block.key for block in BLOCKS]


@pytest.fixture
def looked_up(monkeypatch):
    """The number of keys in each lookup of the index, with limits at which a few hundred blocks get a filter."""
    monkeypatch.setattr(key_filter, "_MISSES_MIN", 100)
    monkeypatch.setattr(key_filter, "_RANGE_BLOCKS", 100)
    counts, kinds = [], Index.kinds
    monkeypatch.setattr(Index, "kinds", lambda self, keys: counts.append(len(keys)) or kinds(self, keys))
    return counts


async def test_blocks_from_before_during_and_after_the_scan_are_the_only_ones_looked_up(open_store, looked_up):
    store = await open_store()
    await store.put(BLOCKS[:250])
    for end in range(260, 350, 10):
        await asyncio.gather(store.put(BLOCKS[end - 10 : end]), store.held(KEYS), store.held(KEYS))
        assert await store.held(KEYS) == [Held.COPY] * end + [Held.NO] * (600 - end)
    assert (looked_up[0], looked_up[-1]) == (600, 340)


async def test_later_links_releases_and_deletions_show(open_store, looked_up, tmp_path):
    store = await open_store()
    await store.put(BLOCKS[:2])
    await store.held(KEYS)
    (tmp_path / "file").write_bytes(BLOCKS[2].data)
    await store.link(tmp_path / "file", [FileSlice(KEYS[2], 0, 8)])
    await store.delete(KEYS[:1])
    await store.release(KEYS[1:2])
    assert (await store.held(KEYS))[:4] == [Held.NO, Held.CACHED, Held.LINKED, Held.NO]
    assert looked_up[-1] == 3


async def test_an_idle_store_drops_its_filter(open_store, looked_up, monkeypatch):
    store = await open_store()
    await store.held(KEYS)
    monkeypatch.setattr(key_filter, "_IDLE_SECONDS", 0)
    await store.held(KEYS)
    assert looked_up == [600]
    await until(lambda: store._open.parts.key_filter._bits is None)
