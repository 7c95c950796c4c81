"""`DagIndex` lists the blocks of the DAGs in a store, and caches a bounded number of them."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator, Sequence
from contextlib import aclosing
from dataclasses import replace
from pathlib import Path

import pytest
from names.described import describe
from samples.folder_dags import build_tree
from stand_ins.memory_storage import MemoryStorage
from waits import until

from ralnode.api import Block, FileSlice, NotFoundError, Source
from ralnode.api.limits import KIB, MIB, PUT_BATCH_BYTES
from ralnode.blocks.block_listing import list_files
from ralnode.blocks.dag_index import DagIndex, portions
from ralnode.blocks.read_groups import find_blocks
from ralnode.dag import cid as cids
from ralnode.dag.errors import DagError
from ralnode.dag.flat import flat_leaves
from ralnode.dag.profile import V0_2015, V1_2025, Profile
from ralnode.dag.walk import enumerate_dag, run
from ralnode.engine.blockmap.block_rows import ABSENT, COPY, LINKED
from ralnode.testing.content import Blocks, build_file, content

TINY = Profile("tiny", chunk_bytes=16, max_links=4, hamt_fanout=16, hamt_threshold_bytes=300)
TINY_V0 = Profile(
    "tiny0", chunk_bytes=64, max_links=4, raw_leaves=False, cid_version=0, hamt_fanout=16, hamt_threshold_bytes=300
)
PROFILES = [V1_2025, V0_2015, TINY, TINY_V0]
TREE = {"big": content("big", 900), "d/again": content("big", 900), "d/e": b"", "l@": b"big", "h": None}


@pytest.fixture
async def storage() -> AsyncIterator[MemoryStorage]:
    storage = MemoryStorage(64 * MIB)
    await storage.open(lambda keys: None)
    yield storage
    await storage.close()


async def put(storage: MemoryStorage, blocks: Blocks, keys: Sequence[bytes] | None = None) -> None:
    await storage.put([Block(key, blocks[key]) for key in (blocks if keys is None else keys)])


async def described(root: bytes, blocks: Blocks, name: str = "s") -> Source:
    """Return the `Source` of a DAG whose blocks are all available."""
    elsewhere = MemoryStorage(256 * MIB)
    await elsewhere.open(lambda keys: None)
    await put(elsewhere, blocks)
    return await describe(elsewhere, root, name)


async def tree(profile: Profile = TINY, **more: bytes) -> tuple[Source, Blocks]:
    blocks: Blocks = {}
    root = build_tree(blocks, {**TREE, **more}, profile).cid
    return await described(root, blocks), blocks


@pytest.mark.parametrize("profile", PROFILES, ids=lambda profile: profile.name)
async def test_source_describes_the_dag(storage: MemoryStorage, profile: Profile) -> None:
    source, blocks = await tree(profile)
    await put(storage, blocks)
    dag = run(enumerate_dag(source.root), blocks.get)
    assert source.size_bytes == 1800
    assert (source.leaf_count, source.interior_count) == (len(dag.leaves), len(dag.interior))
    assert source.leaf_bytes == sum(len(blocks[key]) for key in dag.leaves)
    assert source.interior_bytes == sum(len(blocks[key]) for key in dag.interior)
    assert source.is_directory


async def test_record_of_a_dag_with_missing_blocks_is_refused(storage: MemoryStorage) -> None:
    source, blocks = await tree()
    await put(storage, blocks, [key for key in blocks if key != source.root][:-3])
    with pytest.raises(DagError):
        await DagIndex(storage).walk(source.root, strict=True)


@pytest.mark.parametrize("profile", PROFILES, ids=lambda profile: profile.name)
async def test_leaf_keys_need_interior_nodes_only(storage: MemoryStorage, profile: Profile) -> None:
    source, blocks = await tree(profile)
    dag = run(enumerate_dag(source.root), blocks.get)
    await put(storage, blocks, list(dag.interior))
    assert list(await DagIndex(storage).leaf_keys(source)) == list(dag.leaves)


@pytest.mark.parametrize("profile", PROFILES, ids=lambda profile: profile.name)
async def test_each_missing_interior_node_is_noticed(storage: MemoryStorage, profile: Profile) -> None:
    source, blocks = await tree(profile)
    interior = list(run(enumerate_dag(source.root), blocks.get).interior)
    for gone in interior:
        await put(storage, blocks)
        await storage.delete([gone])
        index = DagIndex(storage)
        assert not await index.has_interior(source)
        assert (await index.list_blocks([source]))[0].leaves is None
        with pytest.raises(NotFoundError, match="not all here"):
            await index.leaf_keys(source)


async def test_interior_node_lost_after_the_walk_is_noticed(storage: MemoryStorage) -> None:
    source, blocks = await tree()
    await put(storage, blocks)
    index = DagIndex(storage)
    assert await index.has_interior(source)
    await storage.delete([list((await index.dag(source)).interior)[-1]])
    assert (await index.list_blocks([source]))[0].leaves is None


async def test_record_that_lies_about_its_dag_is_never_held(storage: MemoryStorage) -> None:
    source, blocks = await tree()
    await put(storage, blocks)
    for leaves, interior in ((1, 0), (-1, 0), (0, 1), (0, -1)):
        lie = Source(**{**{name: getattr(source, name) for name in source.__slots__},
                        "leaf_count": source.leaf_count + leaves, "interior_count": source.interior_count + interior})  # fmt: skip
        assert (await DagIndex(storage).list_blocks([lie]))[0].leaves is None


@pytest.mark.parametrize("profile", [V1_2025, V0_2015, TINY_V0], ids=lambda profile: profile.name)
async def test_listed_leaves_are_those_in_the_store(storage: MemoryStorage, profile: Profile, tmp_path: Path) -> None:
    source, blocks = await tree(profile, more=content("more", 5000))
    dag = run(enumerate_dag(source.root), blocks.get)
    dice = random.Random(4)
    linked = dag.leaves[0]
    owned = {key for key in dag.leaves if dice.random() < 0.5 and key != linked}
    await put(storage, blocks, [*dag.interior, *owned])
    file = tmp_path / "linked"
    file.write_bytes(blocks[linked])
    await storage.link(file, [FileSlice(linked, 0, len(blocks[linked]))])
    (listed,) = await DagIndex(storage).list_blocks([source])
    expected = {
        cids.short_key(key): (len(blocks[key]) or 1, LINKED if key == linked else COPY if key in owned else ABSENT)
        for key in dag.leaves
    }
    assert listed.leaves is not None
    found = zip(listed.leaves.sizes.tolist(), listed.held.tolist(), strict=True)
    assert dict(zip(listed.leaves.keys.tolist(), found, strict=True)) == expected
    assert listed.leaves.keys.tolist() == sorted(expected), "each once, in order"


@pytest.mark.parametrize("profile", [V1_2025, V0_2015], ids=lambda profile: profile.name)
async def test_single_block_source_has_no_interior_to_miss(storage: MemoryStorage, profile: Profile) -> None:
    blocks: Blocks = {}
    source = await described(build_file(blocks, b"small", profile).cid, blocks)
    index = DagIndex(storage)
    assert (await index.list_blocks([source]))[0].held.tolist() == [ABSENT]
    await put(storage, blocks)
    for found in await index.list_blocks([source]):
        assert (found.root, found.held.tolist()) == (source.root, [COPY])
        assert found.leaves is not None and found.leaves.keys.tolist() == [cids.short_key(cids.to_key(source.root))]


# --- serving --------------------------------------------------------------------------------------------------------


@pytest.mark.slow
async def test_blocks_are_served_in_groups_of_bounded_size_and_those_not_here_are_left_out(
    storage: MemoryStorage,
) -> None:
    blocks: Blocks = {}
    source = await described(build_file(blocks, content("groups", 20 * MIB)).cid, blocks)
    await put(storage, blocks)
    leaves = (await DagIndex(storage).leaf_keys(source)).keys
    await storage.delete([leaves[5]])
    async with aclosing(find_blocks(storage, leaves.short_keys())) as stream:
        batches = [batch async for batch in stream]
    served = {block.key: block.data for batch in batches for block in batch}
    assert served == {key: blocks[key] for key in leaves if key != leaves[5]}
    assert all(sum(len(block.data) for block in batch) <= PUT_BATCH_BYTES // 2 for batch in batches)


async def test_interior_comes_whole_and_in_order(storage: MemoryStorage) -> None:
    source, blocks = await tree()
    dag = run(enumerate_dag(source.root), blocks.get)
    await put(storage, blocks)
    index = DagIndex(storage)
    await index.list_blocks([source])
    found = [block async for batch in index.interior(source) for block in batch]
    assert found == [Block(key, blocks[key]) for key in dag.interior]
    await storage.delete([found[-1].key])
    with pytest.raises(NotFoundError, match="no longer here"):
        [batch async for batch in index.interior(source)]


@pytest.mark.parametrize("profile", [TINY, TINY_V0], ids=lambda profile: profile.name)
async def test_many_files_are_listed_with_one_read_as_they_would_be_one_by_one(storage, profile, monkeypatch) -> None:
    blocks: Blocks = {}
    roots = [build_file(blocks, content(f"{number}", 3 * profile.chunk_bytes), profile).cid for number in range(20)]
    sources = [await described(root, blocks) for root in roots]
    sources[1] = replace(sources[1], leaf_count=4)
    await put(storage, blocks)
    await storage.delete([cids.to_key(roots[0]), run(enumerate_dag(roots[2]), blocks.get).leaves[0]])
    get_many, reads = storage.get_many, []
    monkeypatch.setattr(storage, "get_many", lambda keys: reads.append(len(keys)) or get_many(keys))

    found = {each.root: each for each in await DagIndex(storage).list_blocks(sources)}
    assert reads == [20, 1], "only the file that contradicts its record is looked at again"
    assert [found[root].leaves for root in roots[:2]] == [None, None]
    assert sorted(found[roots[2]].held.tolist()) == [ABSENT, COPY, COPY]
    for root in roots[3:]:
        leaves = run(enumerate_dag(root), blocks.get).leaves
        assert found[root].leaves.keys.tolist() == sorted(leaves.keys.short_keys().tolist())
        assert found[root].interior.tolist() == [cids.short_key(cids.to_key(root))]


def test_a_portion_is_bounded_by_its_files_and_by_their_blocks() -> None:
    small, large = (Source(b"r", "a", 1, count, 1, 1, 1) for count in (3, 60_000))
    assert [len(each) for each in portions([small] * 2500 + [large, small])] == [1000, 1000, 500, 1, 1]


async def test_stream_left_early_leaves_nothing_running(storage: MemoryStorage) -> None:
    source, blocks = await tree()
    await put(storage, blocks)
    index = DagIndex(storage)
    await index.list_blocks([source])
    before = len(asyncio.all_tasks())
    async with aclosing(index.interior(source)) as stream:  # type: ignore[type-var]
        await anext(stream)
    assert len(asyncio.all_tasks()) == before


# --- the cache ------------------------------------------------------------------------------------------------------


class Counting(MemoryStorage):
    reads = 0

    async def get_many(self, keys: Sequence[bytes]) -> list[bytes | None]:
        self.reads += 1
        await asyncio.sleep(0)
        return await super().get_many(keys)


async def test_dag_is_walked_once_however_many_ask_at_once() -> None:
    source, blocks = await tree()
    storage = Counting(64 * MIB)
    await storage.open(lambda keys: None)
    await put(storage, blocks)
    index = DagIndex(storage)
    await index.leaf_keys(source)
    once = storage.reads
    index.forget(source.root)
    await asyncio.gather(*(index.leaf_keys(source) for _ in range(10)))
    assert storage.reads == 2 * once


@pytest.mark.slow
async def test_cache_is_bounded_and_keeps_the_last() -> None:
    storage = Counting(64 * MIB)
    await storage.open(lambda keys: None)
    index = DagIndex(storage, cache_bytes=40 * KIB)
    for number in range(30):
        blocks: Blocks = {}
        source = await described(build_file(blocks, content(f"{number}", 16 * 200), TINY).cid, blocks)
        await put(storage, blocks)
        await index.leaf_keys(source)
        assert index._cache.currsize <= 40 * KIB
    reads = storage.reads
    await index.leaf_keys(source)
    assert storage.reads == reads


async def test_dag_larger_than_the_cache_stays_only_while_it_is_used(storage, monkeypatch) -> None:
    monkeypatch.setattr("ralnode.blocks.dag_index.IDLE_SECONDS", 0)
    blocks: Blocks = {}
    small = await described(build_file(blocks, content("small", 32), TINY).cid, blocks)
    large = await described(build_file(blocks, content("large", 16 * 200), TINY).cid, blocks)
    await put(storage, blocks)
    index = DagIndex(storage, cache_bytes=2 * KIB)
    await index.dag(small)
    assert await index.dag(large) is await index.dag(large)
    assert list(index._cache) == [large.root]
    await until(lambda: not index._cache, seconds=10)
    kept = await index.dag(small)
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    assert await index.dag(small) is kept


async def test_plain_files_are_listed_from_their_roots_as_a_walk_lists_them(storage) -> None:
    blocks, sources = {}, []
    for data, chunk_bytes in (
        (content("a", 1000), 200),
        (content("b", 1001), 200),
        (bytes(900), 100),
        (content("c", 20), 16),
    ):
        sources.append(await described(build_file(blocks, data, Profile(chunk_bytes=chunk_bytes)).cid, blocks))
        assert flat_leaves(blocks[sources[-1].root], sources[-1].leaf_count, len(data))
    await put(storage, blocks, [key for at, key in enumerate(blocks) if at % 3 or cids.codec_of(key) != cids.RAW])
    index = DagIndex(storage)
    quick = await index.list_blocks(sources)
    walked = await list_files(storage, [(source.root, await index.dag(source)) for source in sources])
    plain = [
        [(each.root, *map(list, (*each.leaves, each.held, each.interior))) for each in some] for some in (quick, walked)
    ]
    assert plain[0] == plain[1]


def test_a_root_that_differs_in_any_byte_but_a_digest_is_left_to_the_walk() -> None:
    blocks = {}
    block = blocks[build_file(blocks, content("a", 500), Profile(chunk_bytes=200)).cid]
    keys, _ = flat_leaves(block, 3, 500)
    digests = {block.index(key) + at for key in keys for at in range(4, 36)}
    for at in set(range(len(block))) - digests:
        assert flat_leaves(block[:at] + bytes([block[at] ^ 1]) + block[at + 1 :], 3, 500) is None
    assert not any(flat_leaves(block[:end], 3, 500) for end in range(len(block)))
    assert not any(flat_leaves(block, *record) for record in ((2, 500), (4, 700), (3, 499), (1 << 60, 500)))
