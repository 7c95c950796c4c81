"""A connection keeps a prepared statement for each SQL text, so the texts must not vary with batches or with time."""

import numpy as np

from ralnode.api import Block, Held
from ralnode.dag import cid
from ralnode_storage_sqlite.index import _ReadConnection
from ralnode_storage_sqlite.transaction import Transaction


async def test_other_batch_lengths_and_later_minutes_need_no_new_sql_text(open_store, monkeypatch):
    texts = set()
    for owner in (Transaction, _ReadConnection):

        def rows(self, sql, parameters=(), original=owner.rows):
            texts.add(sql)
            return original(self, sql, parameters)

        monkeypatch.setattr(owner, "rows", rows)
    now = 0.0
    store = await open_store(clock=lambda: now)

    async def use(count):
        contents = [f"{number} of {count}".encode() for number in range(count)]
        blocks = [Block(cid.make(cid.RAW, data), data) for data in contents]
        keys = [block.key for block in blocks]
        await store.put(blocks, staged=True)
        assert not await store.keep(keys)
        assert await store.get_many(keys) == contents
        await store.release(keys)
        assert await store.held(keys) == [Held.CACHED] * count
        assert set(await store.find(np.array([cid.short_key(key) for key in keys], np.uint64))) == set(keys)
        assert await store.delete(keys) == count

    for count in (17, 32):
        await use(count)
    known = set(texts)
    for count in range(18, 24):
        now += 3600
        await use(count)
    assert texts == known
