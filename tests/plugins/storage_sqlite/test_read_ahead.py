"""The store asks the kernel to read ahead only what a request needs."""

from ralnode.api import Block
from ralnode.dag import cid
from ralnode_storage_sqlite.disk import Disk


async def test_the_data_between_distant_blocks_is_not_read_ahead(open_store, monkeypatch):
    """A node that joins asks for small interior blocks, and the leaves of their files lie between them."""
    store = await open_store()
    first, between, last = (Block(cid.make(cid.RAW, data), data) for data in (b"a" * 300, b"b" * 500_000, b"c" * 400))
    for block in (first, between, last):
        await store.put([block])
    lengths = []
    monkeypatch.setattr(Disk, "will_read", lambda _disk, _descriptor, _offset, length: lengths.append(length))
    assert await store.get_many([first.key, last.key]) == [first.data, last.data]
    assert lengths == [300, 400]
