"""A large index that was closed well is checked beside the first reads, and relied upon only afterwards."""

import asyncio
import sqlite3
import threading
from contextlib import closing

import pytest
from waits import LIMIT_SECONDS

from ralnode.api import Held, StorageError
from ralnode.dag import cid
from ralnode.testing.store_under_test import keys_of, make_blocks
from ralnode_storage_sqlite import clean_shutdown
from ralnode_storage_sqlite.store_dir import StoreDir

BLOCKS = make_blocks(3, 20_000)


@pytest.fixture
async def folder(open_store, tmp_path, monkeypatch):
    monkeypatch.setattr(clean_shutdown, "MARKED_BYTES_MIN", 0)
    store = await open_store()
    await store.put(BLOCKS)
    await store.close()
    return tmp_path / "store"


def change_index(folder, sql):
    with closing(sqlite3.connect(folder / "index.db", isolation_level=None)) as index:
        return index.executescript(sql)


def forget_a_block(folder):
    change_index(folder, f"DELETE FROM blocks WHERE key = x'{BLOCKS[0].key.hex()}'")


async def test_reads_are_served_before_the_check_and_claims_and_changes_wait(folder, open_store, monkeypatch):
    may_check, is_consistent = threading.Event(), clean_shutdown.is_consistent
    monkeypatch.setattr(
        clean_shutdown, "is_consistent", lambda index: may_check.wait(LIMIT_SECONDS) and is_consistent(index)
    )
    store = await open_store()
    try:
        calls = store.held([BLOCKS[0].key]), store.copies(), store.delete([BLOCKS[2].key])
        waiting = list(map(asyncio.ensure_future, calls))
        await store.save_state({b"name": b"x"})
        assert await store.get_many(keys_of(BLOCKS)) == [block.data for block in BLOCKS]
        assert not any(each.done() for each in waiting)
    finally:
        may_check.set()
    held, _, deleted_count = await asyncio.gather(*waiting)
    assert (held, deleted_count) == ([Held.COPY], 1)


async def test_an_index_that_was_touched_is_checked_before_the_start(folder, open_store):
    forget_a_block(folder)
    assert await (await open_store()).held(keys_of(BLOCKS)) == [Held.COPY] * 3


async def test_an_index_that_rotted_after_a_clean_shutdown_claims_and_deletes_nothing(folder, open_store):
    forget_a_block(folder)
    clean_shutdown.mark_clean_shutdown(StoreDir(folder, bytes(32), None))
    store = await open_store()
    for refused in (store.held(keys_of(BLOCKS)), store.copies(), store.delete(keys_of(BLOCKS))):
        with pytest.raises(StorageError, match=r"index\.db"):
            await refused
    assert "index.db" in store.usage().read_only_reason
    await store.close()
    assert await (await open_store()).held(keys_of(BLOCKS)) == [Held.COPY] * 3


async def test_the_cache_index_of_an_earlier_release_is_replaced(folder, open_store):
    change_index(folder, "DROP INDEX cache; CREATE INDEX cache ON blocks(until, length) WHERE until > 0")
    await (await open_store()).close()
    with closing(sqlite3.connect(folder / "index.db")) as index:
        assert "offset" in index.execute("SELECT sql FROM sqlite_schema WHERE name = 'cache'").fetchone()[0]


async def test_blocks_are_listed_by_an_sqlite_that_cannot_join_zero_bytes(open_store, monkeypatch):
    monkeypatch.setattr("ralnode_storage_sqlite.index._JOINS_BYTES", False)
    store, blocks = await open_store(), make_blocks(450, 10)
    await store.put(blocks)
    assert (await store.copies()).tolist() == sorted(cid.short_keys(keys_of(blocks)).tolist())


async def test_a_page_that_no_sum_covers_is_checked_after_a_clean_shutdown_too(folder, open_store):
    with closing(sqlite3.connect(folder / "index.db")) as index:
        ((page,),) = index.execute("SELECT rootpage FROM sqlite_master WHERE name = 'quarantine'")
        ((page_bytes,),) = index.execute("PRAGMA page_size")
    with (folder / "index.db").open("r+b") as file:
        file.seek((page - 1) * page_bytes)
        file.write(bytes(page_bytes))
    clean_shutdown.mark_clean_shutdown(StoreDir(folder, bytes(32), None))
    store = await open_store()
    with pytest.raises(StorageError, match=r"index\.db"):
        await store.held(keys_of(BLOCKS))
    await store.close()
    assert await (await open_store()).held(keys_of(BLOCKS)) == [Held.COPY] * 3
