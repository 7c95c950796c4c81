"""Folders get the same CIDs as in IPFS, and their evicted blocks are rebuilt on request."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

import numpy as np
import pytest
from stand_ins.memory_storage import MemoryStorage

from ralnode.api import Facts, Instant, Keys
from ralnode.dag import cid as cids
from ralnode.dag import pb
from ralnode.engine.replication.have import HaveResponse, decode_response, encode_response
from ralnode.namespace.model.rows import DAY_MS, KEEP_MS, Content, Kind, encode_facts
from ralnode.namespace.service.database import NamespaceDb
from ralnode.namespace.service.folder_dags import FolderDags
from ralnode.namespace.store import NamespaceStore
from ralnode.namespace.write.batch import WriteBatch

NOW_MS = 1_800_000_000_000


@dataclass
class Pool:
    storage: MemoryStorage
    namespace_db: NamespaceDb
    folders: FolderDags

    async def write(self, **files: str) -> None:
        """Write files. Each keyword is a path with `_` in place of `/`, and its value is the content."""

        def work(batch: WriteBatch) -> None:
            for path, text in files.items():
                data = text.encode()
                content = Content(Kind.FILE, cids.make(cids.RAW, data), len(data), len(data), 1, len(data))
                batch.put(path.replace("_", "/"), content)

        await self.namespace_db.change(work)

    async def evict(self) -> None:
        keys = list(await self.storage.find(self.folders._rebuildable))
        await self.storage.release(keys)
        assert await self.storage.delete(keys) == len(keys)

    async def names_in(self, root: bytes) -> list[bytes] | None:
        block = await self.storage.get(root)
        return None if block is None else [link.name for link in pb.decode(block).links]


@asynccontextmanager
async def opened(folder: Path, storage: MemoryStorage) -> AsyncIterator[Pool]:
    names = NamespaceStore.in_folder(folder, bytes(32), "attic", b"1234")
    namespace_db = NamespaceDb(names, folder, lambda: Instant(0.0, NOW_MS), lambda _event: None)
    running = asyncio.create_task(namespace_db.run())
    pool = Pool(storage, namespace_db, FolderDags(storage, namespace_db))
    await pool.folders.load()
    try:
        yield pool
    finally:
        await namespace_db.close()
        running.cancel()


@pytest.fixture
async def storage() -> MemoryStorage:
    storage = MemoryStorage(1 << 30)
    await storage.open(lambda _keys: None)
    return storage


@pytest.fixture
async def pool(tmp_path: Path, storage: MemoryStorage) -> AsyncIterator[Pool]:
    async with opened(tmp_path, storage) as pool:
        yield pool


def key_of(root: bytes) -> Keys:
    return cids.short_keys([root])


async def test_an_empty_folder_has_the_cid_that_ipfs_gives(pool) -> None:
    await pool.namespace_db.change(lambda batch: batch.put("empty", Content(Kind.FOLDER)))
    root = await pool.folders.cid_of("empty")
    assert cids.to_text(root) == "bafybeiczsscdsbs7ffqz55asqdf3smv6klcw3gofszvwlyarci47bgf354"


async def test_evicted_blocks_are_made_again_as_they_were_also_after_a_restart(pool, storage, tmp_path) -> None:
    await pool.write(photos_a="1", photos_in_b="2", other="3")
    root = await pool.folders.cid_of("photos")
    (inner,) = [link.cid for link in pb.decode(await storage.get(root)).links if link.name == b"in"]
    await pool.write(photos_a="changed", photos_new="4")
    await pool.evict()
    assert await pool.names_in(root) is None
    assert await pool.folders.restore(key_of(inner))
    assert (await pool.names_in(root), await pool.names_in(inner)) == ([b"a", b"in"], [b"b"])
    await pool.evict()
    await pool.namespace_db.close()
    async with opened(tmp_path, storage) as again:
        assert await again.folders.restore(key_of(root))
        assert await again.names_in(root) == [b"a", b"in"]


async def test_everything_is_one_folder(pool) -> None:
    await pool.write(photos_a="1", b="2")
    root = await pool.folders.cid_of("")
    await pool.evict()
    await pool.folders.restore(key_of(root))
    assert await pool.names_in(root) == [b"b", b"photos"]


async def test_links_are_kept_as_such(pool, storage) -> None:
    facts = encode_facts(Facts(target="a"))
    await pool.write(photos_a="1")
    await pool.namespace_db.change(lambda batch: batch.put("photos/link", Content(Kind.LINK), facts))
    (_, link) = pb.decode(await storage.get(await pool.folders.cid_of("photos"))).links
    assert b"a" in await storage.get(link.cid)


async def test_what_was_deleted_for_good_is_in_no_folder_that_comes_back(pool) -> None:
    await pool.write(photos_a="1", photos_b="2")
    root = await pool.folders.cid_of("photos")
    await pool.namespace_db.change(lambda batch: batch.erase("photos/a"))
    await pool.evict()
    await pool.folders.restore(key_of(root))
    assert await pool.names_in(root) is None
    assert not pool.folders.can_rebuild(key_of(root))


async def test_a_folder_is_forgotten_with_the_versions_it_was_made_of(pool, storage, tmp_path) -> None:
    await pool.write(photos_a="1", kept_b="2")
    gone, kept = [await pool.folders.cid_of(name) for name in ("photos", "kept")]
    await pool.namespace_db.change(lambda batch: batch.delete("photos"))
    await pool.namespace_db.change(lambda batch: batch.rows.expire(NOW_MS + KEEP_MS + DAY_MS))
    await pool.namespace_db.close()
    async with opened(tmp_path, storage) as again:
        assert [again.folders.can_rebuild(key_of(root)) for root in (gone, kept)] == [False, True]


async def test_peers_learn_of_folders_that_can_be_rebuilt(pool) -> None:
    await pool.write(photos_a="1")
    root = await pool.folders.cid_of("photos")
    keys = np.sort(np.concatenate([key_of(root), np.array([1, 2], np.uint64)]))
    nothing = encode_response(HaveResponse(np.zeros(3, bool), np.zeros(3, bool)))
    answer = decode_response(pool.folders.extend_have_response(keys, nothing), 3)
    assert keys[answer.there].tolist() == key_of(root).tolist()
    assert not answer.copies.any(), "nobody may let go of a copy for it"


async def test_other_blocks_are_no_matter_of_folders(pool) -> None:
    assert not await pool.folders.restore(np.array([5], np.uint64))
