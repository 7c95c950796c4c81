"""`Inventory` fetches interior nodes, and lists, keeps, releases and deletes blocks. It never removes a protected
block.
"""

import asyncio
from typing import Any

import numpy as np
import pytest

from ralnode.api import BadBlockError, Block, RalnodeError, Source, StorageError
from ralnode.blocks import inventory as module
from ralnode.blocks.gc_guard import GcGuard
from ralnode.blocks.inventory import LostBlocks
from ralnode.engine.blockmap.block_rows import ABSENT, CACHED, COPY
from ralnode.engine.events import (
    BlocksDeleted,
    BlocksGone,
    BlocksKept,
    BlocksListed,
    BlocksReleased,
    CopiesListed,
    DeleteBlocks,
    EvictedFound,
    FetchBlocks,
    FetchEnded,
    FetchInterior,
    FindEvicted,
    InteriorFailed,
    InteriorStored,
    KeepBlocks,
    ListBlocks,
    ListCopies,
    ReleaseBlocks,
)
from ralnode.testing.content import content

SIZE_BYTES = 40 * 16 * 1024


async def stored(bench: Any, data: bytes) -> Source:
    """Return a file whose blocks are all replicas in the store."""
    source: Source = await bench.source(data)
    bench.fetches().begin_fetch(FetchBlocks(1, bench.peer, np.unique(await bench.keys(source)), source.leaf_bytes))
    assert (await bench.until(FetchEnded))[-1] == FetchEnded(1)
    return source


# --- interior nodes ---------------------------------------------------------------------------------------------------


@pytest.fixture
async def bare(bench: Any) -> Source:
    """Return a file that has no block in the store."""
    return await bench.source(content("a", SIZE_BYTES), with_interior=False)  # type: ignore[no-any-return]


async def test_interior_nodes_are_stored_before_they_are_reported(bench: Any, bare: Source) -> None:
    bench.inventory().begin_interior(FetchInterior((bare,), bench.peer))
    assert await bench.until(InteriorStored) == [InteriorStored((bare.root,))]
    assert await bench.dag.has_interior(bare)


async def failure(bench: Any, source: Source) -> InteriorFailed:
    bench.inventory().begin_interior(FetchInterior((source,), bench.peer))
    (failed,) = await bench.until(InteriorFailed)
    assert bench.transport.open_streams == 0
    return failed  # type: ignore[no-any-return]


async def test_failures_of_the_peer_and_of_the_store_are_distinguished(bench: Any, bare: Source) -> None:
    bench.holder.tamper = lambda blocks: list(blocks)[:1]
    failed = await failure(bench, bare)
    assert (failed.roots, failed.peer, failed.peer_fault) == ((bare.root,), bench.peer.id, False)
    assert "only a part" in failed.reason
    bench.holder.tamper = lambda blocks: [*blocks, Block(b"k", bytes(2 * module.INTERIOR_BYTES_MARGIN))]
    assert (await failure(bench, bare)).peer_fault, "more than its record tells of"

    def wrong(_blocks: Any) -> Any:
        raise BadBlockError("not linked")

    bench.holder.tamper = wrong
    assert (await failure(bench, bare)).peer_fault
    bench.transport.services.clear()
    assert await failure(bench, bare) == InteriorFailed((bare.root,), bench.peer.id, "cannot reach the peer", False)
    await bench.storage.set_capacity(10)
    assert (await failure(bench, bare)).peer is None, "a full disk of ours is not the holder's fault"


async def test_metadata_that_are_given_up_fail_once_and_leave_the_peer(bench: Any, bare: Source) -> None:
    begun = asyncio.Event()

    async def before_batch() -> None:
        begun.set()
        await asyncio.Event().wait()

    bench.transport.before_batch = before_batch
    inventory = bench.inventory()
    inventory.begin_interior(FetchInterior((bare,), bench.peer))
    await begun.wait()
    inventory.cancel_interior(bench.peer.id)
    assert await bench.until(InteriorFailed) == [InteriorFailed((bare.root,), bench.peer.id, "cancelled", False)]
    assert bench.transport.open_streams == 0


# --- what is here -----------------------------------------------------------------------------------------------------


async def test_listing_reports_the_blocks_of_a_file_and_which_are_stored(bench: Any, bare: Source) -> None:
    source, single = await stored(bench, content("b", SIZE_BYTES)), await bench.source(b"a few bytes")
    bench.inventory().begin_list(ListBlocks((source, bare, single)))
    found = {}
    while len(found) < 3:
        for event in await bench.until(BlocksListed):
            found |= {each.root: each for each in event.files}
    assert found[source.root].held.tolist() == [COPY] * 40
    assert (found[source.root].leaves.keys == np.sort(await bench.keys(source))).all()
    assert found[single.root].held.tolist() == [ABSENT]
    assert found[bare.root].leaves is None, "nobody can tell of which blocks it is made"


async def test_lost_blocks_are_reported_together_and_logged_once(bench: Any, monkeypatch: Any) -> None:
    monkeypatch.setattr(module, "LOST_SECONDS", 0.01)
    keys = (await bench.dag.leaf_keys(await bench.source(content("a", SIZE_BYTES)))).keys
    lost = LostBlocks()
    lost.add(keys[:2])
    lost.add(keys[2:3])
    bench.tasks.spawn("watch", bench.inventory().watch(lost))
    (gone,) = await bench.until(BlocksGone)
    assert gone.keys.tolist() == keys.short_keys()[:3].tolist()
    assert [text for _level, text in bench.said] == [
        "3 blocks here were lost (damaged, or their file has changed); fetching again"
    ]
    assert not lost.has_changes.is_set()


# --- copies and cache -------------------------------------------------------------------------------------------------


async def test_blocks_become_cache_and_replicas_again_and_vanished_blocks_are_reported(bench: Any) -> None:
    source, inventory = await stored(bench, content("a", SIZE_BYTES)), bench.inventory()
    keys = np.sort(await bench.keys(source))
    inventory.begin_release(ReleaseBlocks(3, keys))
    (ended,) = await bench.until(BlocksReleased)
    assert (ended.number, ended.keys.tolist()) == (3, keys.tolist())
    assert await bench.states(source) == [CACHED] * 40
    gone = (await bench.dag.leaf_keys(source)).keys[:4]
    await bench.storage.delete(gone)
    inventory.begin_keep(KeepBlocks(keys))
    (kept,) = await bench.until(BlocksKept)
    assert (len(kept.keys), len(kept.gone)) == (36, 4)
    assert np.union1d(kept.keys, kept.gone).tolist() == keys.tolist()
    assert await bench.states(source) == [ABSENT] * 4 + [COPY] * 36


@pytest.mark.parametrize("error", [StorageError("the store is read-only"), StorageError("the store is full")])
async def test_a_store_that_takes_no_changes_keeps_copies_and_makes_none(
    bench: Any, monkeypatch: Any, error: RalnodeError
) -> None:
    async def refuse(_keys: Any) -> Any:
        raise error

    source, inventory = await stored(bench, content("a", SIZE_BYTES)), bench.inventory()
    keys = np.sort(await bench.keys(source))
    monkeypatch.setattr(bench.storage, "release", refuse)
    monkeypatch.setattr(bench.storage, "keep", refuse)
    inventory.begin_release(ReleaseBlocks(3, keys))
    assert len((await bench.until(BlocksReleased))[0].keys) == 0
    inventory.begin_keep(KeepBlocks(keys))
    (kept,) = await bench.until(BlocksKept)
    assert (len(kept.keys), len(kept.gone)) == (0, 40), "they are fetched then, and the store says what is wrong"
    assert [level for level, text in bench.said if str(error) in text] == ["warning"] * 2


async def test_blocks_being_published_are_neither_released_nor_deleted(bench: Any) -> None:
    source, guard = await stored(bench, content("a", SIZE_BYTES)), GcGuard()
    keys, inventory = np.sort(await bench.keys(source)), bench.inventory(guard=guard)
    with guard.relying_on(keys[:10]), guard.relying_on(keys[5:15]):
        with guard.relying_on(keys[20:]):
            pass
        inventory.begin_release(ReleaseBlocks(1, keys))
        assert (await bench.until(BlocksReleased))[0].keys.tolist() == keys[15:].tolist()
    assert guard.free(keys).all()


async def test_what_was_published_since_it_was_to_go_stays(bench: Any) -> None:
    """The peers that confirmed their replicas know nothing of the new file."""
    source, guard = await stored(bench, content("a", SIZE_BYTES)), GcGuard()
    keys, inventory = np.sort(await bench.keys(source)), bench.inventory(guard=guard)
    inventory.begin_release(ReleaseBlocks(1, keys))
    with guard.relying_on(keys[:10]):
        pass
    assert (await bench.until(BlocksReleased))[0].keys.tolist() == keys[10:].tolist()


# --- blocks of no file ------------------------------------------------------------------------------------------------


async def deleted(bench: Any, keys: Any, **options: Any) -> Any:
    bench.inventory(**options).begin_delete(DeleteBlocks(5, keys))
    (event,) = await bench.until(BlocksDeleted)
    assert event.number == 5
    return event.keys


async def test_deleted_blocks_are_gone_and_reported(bench: Any, monkeypatch: Any) -> None:
    monkeypatch.setattr(module, "DELETE_BLOCKS_MAX", 10)
    source = await stored(bench, content("a", SIZE_BYTES))
    keys = np.sort(await bench.keys(source))
    assert (await deleted(bench, keys)).tolist() == keys.tolist()
    assert await bench.states(source) == [ABSENT] * 40
    assert len(await deleted(bench, keys)) == 0


async def test_what_is_being_published_is_not_deleted(bench: Any) -> None:
    source, guard = await stored(bench, content("a", SIZE_BYTES)), GcGuard()
    keys = np.sort(await bench.keys(source))
    with guard.relying_on(keys[:15]):
        assert (await deleted(bench, keys, guard=guard)).tolist() == keys[15:].tolist()
    assert len(await bench.storage.find(keys)) == 15


async def test_what_was_added_while_blocks_go_is_not_deleted(bench: Any, monkeypatch: Any) -> None:
    """The add may end before the deletion reaches its blocks."""
    monkeypatch.setattr(module, "DELETE_BLOCKS_MAX", 10)
    source, guard, delete = await stored(bench, content("a", SIZE_BYTES)), GcGuard(), bench.storage.delete
    keys = np.sort(await bench.keys(source))

    async def add_meanwhile(gone: Any) -> int:
        with guard.relying_on(keys[25:]):
            pass
        return await delete(gone)  # type: ignore[no-any-return]

    monkeypatch.setattr(bench.storage, "delete", add_meanwhile)
    assert (await deleted(bench, keys, guard=guard)).tolist() == keys[:25].tolist()
    assert len(await bench.storage.find(keys)) == 15


async def test_an_interrupted_deletion_reports_the_deleted_blocks(bench: Any, monkeypatch: Any) -> None:
    monkeypatch.setattr(module, "DELETE_BLOCKS_MAX", 10)
    source, delete, left = await stored(bench, content("a", SIZE_BYTES)), bench.storage.delete, [2]
    keys = np.sort(await bench.keys(source))

    async def cut_off(keys: Any) -> int:
        left[0] -= 1
        if left[0] < 0:
            raise StorageError("the power went")
        return await delete(keys)  # type: ignore[no-any-return]

    monkeypatch.setattr(bench.storage, "delete", cut_off)
    assert (await deleted(bench, keys)).tolist() == keys[:20].tolist()
    assert "could not delete all blocks" in bench.said[0][1]


async def test_copies_are_listed_and_cache_is_not(bench: Any) -> None:
    source, inventory = await stored(bench, content("a", SIZE_BYTES)), bench.inventory()
    keys = np.sort(await bench.keys(source))
    inventory.begin_release(ReleaseBlocks(3, keys[:10]))
    await bench.until(BlocksReleased)
    inventory.begin_copies(ListCopies())
    (listed,) = await bench.until(CopiesListed)
    assert np.isin(keys, listed.keys).tolist() == [False] * 10 + [True] * 30


async def test_evicted_cache_is_found(bench: Any, monkeypatch: Any) -> None:
    monkeypatch.setattr(module, "_FOUND_AT_ONCE", 7)
    keys = np.sort(await bench.keys(await stored(bench, content("a", SIZE_BYTES))))
    await bench.storage.release(await bench.storage.find(keys[5:25]))
    await bench.storage.set_capacity(1)
    bench.inventory().begin_evicted(FindEvicted(keys))
    (found,) = await bench.until(EvictedFound)
    assert found.keys.tolist() == keys[5:25].tolist()
