"""A flipped bit that SQLite's quick check misses does not keep a node from starting again."""

import asyncio
import errno
import sqlite3
from contextlib import closing, suppress

import pytest
from waits import LIMIT_SECONDS

from ralnode.api import StorageError
from ralnode.testing.store_under_test import keys_of, make_blocks, write_file
from ralnode_storage_sqlite.rebuild import Rebuild

pytestmark = pytest.mark.slow

BLOCKS = sorted(make_blocks(3, 2000), key=lambda block: block.key)
KEYS = keys_of(BLOCKS)
FLIPS = {  # the table or index, some bytes of its page, the distance from them, and the bit
    "a record's header in the cache's index": ("cache", b"\x05\x02\x02T\x02", 0, 0x80),
    "the order of the keys": ("blocks", KEYS[1], 2, 0x40),
    "a key's version": ("blocks", KEYS[2], 0, 0x40),
    "a column's type": ("blocks", KEYS[2], -1, 4),
    "a counter's name": ("meta", b"minutes", 6, 1),
    "a counter's name, which is no UTF-8 then": ("meta", b"minutes", 6, 0x80),
    "the name of the schema's version": ("meta", b"schema", 5, 2),
    "a column's name": ("sqlite_schema", b"punched_bytes", 0, 1),
    "a column's name in meta": ("sqlite_schema", b"name TEXT", 0, 1),
    "a keyword, which is no UTF-8 then": ("sqlite_schema", b"TABLE dead", 0, 0x80),
}


def flip(file, tree, near, distance, bit):
    with closing(sqlite3.connect(file)) as index:
        page = dict(index.execute("SELECT name, rootpage FROM sqlite_schema")).get(tree, 1)
    data = bytearray(file.read_bytes())
    data[data.index(near, (page - 1) * 4096, page * 4096) + distance] ^= bit
    file.write_bytes(data)


async def start_and_read(open_store):
    store = await open_store()
    try:
        await asyncio.wait_for(store.copies(), LIMIT_SECONDS)
        return await store.get_many(KEYS)
    finally:
        await store.close()


@pytest.mark.parametrize("place", FLIPS)
async def test_the_index_is_rebuilt_by_the_second_start(open_store, tmp_path, place):
    store, folder = await open_store(), tmp_path / "store"
    await store.put(BLOCKS[:1], staged=True)
    await store.put(BLOCKS[1:])
    await store.save_state({b"name": b"document"})
    await store.close()
    flip(folder / "index.db", *FLIPS[place])
    with suppress(StorageError):
        await start_and_read(open_store)
    assert await start_and_read(open_store) == [block.data for block in BLOCKS]
    assert sorted(path.name for path in folder.glob("index.*")) == ["index.broken", "index.db"]
    if "keyword" not in place:  # SQLite reads no table of such a file
        assert await (await open_store()).load_state(b"") == {b"name": b"document"}


@pytest.mark.parametrize("damage", ["length = 'text'", "key = x'41'"])
async def test_a_damaged_row_of_a_linked_file_is_not_taken_into_the_new_index(open_store, tmp_path, damage):
    store, folder = await open_store(), tmp_path / "store"
    await store.link(tmp_path / "linked", write_file(tmp_path / "linked", BLOCKS))
    await store.close()
    with closing(sqlite3.connect(folder / "index.db")) as index, index:
        index.execute(f"UPDATE blocks SET {damage} WHERE key = ?", (KEYS[0],))
    with suppress(StorageError):
        await start_and_read(open_store)
    assert await start_and_read(open_store) == [None, BLOCKS[1].data, BLOCKS[2].data]
    assert len(list(folder.glob("index.broken*"))) == 1


async def test_a_rebuild_that_fails_is_begun_again_by_the_next_start(open_store, tmp_path, monkeypatch):
    def fail(*_arguments, **_options):
        raise OSError(errno.ENOSPC, "No space left on device")

    store = await open_store()
    await store.put(BLOCKS)
    await store.close()
    flip(tmp_path / "store/index.db", *FLIPS["the order of the keys"])
    with monkeypatch.context() as full:
        full.setattr(Rebuild, "run", fail)
        for reason in ("damaged key", "No space"):
            with pytest.raises(StorageError, match=reason):
                await start_and_read(open_store)
    assert await start_and_read(open_store) == [block.data for block in BLOCKS]


async def test_a_mark_of_suspicion_rebuilds_no_sound_index(open_store, tmp_path):
    store, folder = await open_store(), tmp_path / "store"
    await store.put(BLOCKS)
    await store.close()
    (folder / "index.db-suspect").touch()
    assert await start_and_read(open_store) == [block.data for block in BLOCKS]
    assert [path.name for path in folder.glob("index.*")] == ["index.db"]
