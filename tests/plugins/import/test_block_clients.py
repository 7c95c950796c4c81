"""Pulling through any `BlockClient`: many blocks at once, on from where it stopped, and an end when nobody has it."""

import asyncio
import random

import pytest
from samples.memory_dags import MemorySource
from stand_ins.lone_writes import lone_writes
from waits import until

from ralnode.api import RefusedError, UnavailableError, UsageError
from ralnode.dag import cid as cids
from ralnode.dag.profile import choose
from ralnode.files.ingest import AddOptions
from ralnode_import.pull.puller import Puller


@pytest.mark.slow
async def test_all_nodes_of_a_wide_folder_are_asked_for_many_at_once(store, tools, make_client) -> None:
    """Files as Kubo makes them: every one is a dag-pb block, and some have more below."""
    old = choose("unixfs-v0-2015", chunk_size="4096", max_links=3)
    files = {str(n): tools.file(random.Random(n).randbytes(9000 if n % 9 else 60_000), old) for n in range(60)}
    folder = tools.folder({"in": tools.folder(files), "same": files["3"]})
    client = make_client(folder.blocks)
    added = await store.pull_by(client, folder.root)
    assert added.size_bytes == sum(len(made.content) for made in files.values()) + 9000
    assert await store.holds(folder)
    assert sorted(client.asked) == sorted(folder.blocks), "each once"
    assert client.under_way_max == client.at_once


async def test_what_is_here_is_not_asked_for_again_and_counts_as_done(store, film, make_client) -> None:
    leaves = [key for key in film.blocks if cids.codec_of(key) == cids.RAW]
    partial = make_client({key: data for key, data in film.blocks.items() if key not in leaves[20:]})
    with pytest.raises(UnavailableError, match=r"nobody has sent any more of it.*What came stays"):
        await store.pull_by(partial, film.root, silent_seconds=0.2)
    rest = make_client(film.blocks)
    await store.pull_by(rest, film.root, silent_seconds=0.2)
    assert sorted(rest.asked) == sorted(leaves[20:])
    assert store.progress[-1].bytes_done == store.progress[-1].bytes_total == sum(map(len, film.blocks.values()))


async def test_what_nobody_has_ends_with_advice(store, film, make_client) -> None:
    with pytest.raises(UnavailableError, match=r"nobody who can be reached has it.*--from /ip4/"):
        await store.pull_by(make_client({}), film.root, silent_seconds=0.05)
    assert store.storage.usage().block_count == 0


async def test_a_pull_may_be_cancelled_while_it_searches(store, film, make_client) -> None:
    client = make_client({})
    task = asyncio.create_task(store.pull_by(client, film.root))
    await until(lambda: client.asked, pause_seconds=0.001)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task


async def test_a_leaf_of_another_size_than_its_parent_says_is_refused(store, film, make_client) -> None:
    leaf = next(key for key in film.blocks if cids.codec_of(key) == cids.RAW)
    with pytest.raises(RefusedError, match="has 3 bytes"):
        await store.pull_by(make_client({**film.blocks, leaf: b"abc"}), film.root)


async def test_places_decide_who_is_asked(store, film) -> None:
    await store.storage.open(lambda _keys: None)
    source = MemorySource(film.blocks)
    puller = Puller(lone_writes(store.storage, store.index), [object(), source])
    one, two = (f"/ip4/192.0.2.{n}/tcp/4001/p2p/12D3KooWx" for n in (1, 2))
    for places in ([one, two], ["ipfs"], ["ipfs", one]):
        await puller.pull(film.root, places, AddOptions(), store.progress.append)
    assert source.asked == [(film.root, [one, two]), (film.root, []), (film.root, [])]
    for places in ([], ["ipfs"] * 99, ["/ip4/192.0.2.1/tcp/4001"], [one, "http://192.0.2.1"], ["kubo"], ["//p2p/x"]):
        with pytest.raises(UsageError):
            await puller.pull(film.root, places, AddOptions(), store.progress.append)
    without = Puller(lone_writes(store.storage, store.index), [object()])
    with pytest.raises(UnavailableError, match=r"libp2p.*\[use\]"):
        await without.pull(film.root, ["ipfs"], AddOptions(), store.progress.append)
