"""A write is answered once its new blocks, and then its name, are on two machines, or no second machine can take it."""

import asyncio
import gc
import os
import time

import pytest
from pools.home_nodes import add, faults_of
from pools.pushing_pool import Freeze, has_copy, holders, knows, make_folder, pool, put, whole_holders
from waits import NEVER_SECONDS, until, watching

from ralnode.api import Block, UnavailableError
from ralnode.api.limits import KIB, MIB
from ralnode.api.problems import PUSHES_FAILING
from ralnode.blocks.peer_calls import Method
from ralnode.dag import cid as cids
from ralnode.engine.cluster.fault_boundary import UNFORESEEN
from ralnode.files.ingest import ingest
from ralnode.files.push import preloader, push, receiver, recipients
from ralnode.namespace.service.peer_sync import NamespaceSync
from ralnode.namespace.write.add_rules import AddTarget

pytestmark = pytest.mark.usefixtures("no_fetches")
SIZES = pytest.mark.parametrize("size_bytes", [KIB, 3 * MIB])
IMPATIENT = {"node.second_copy_wait_seconds": "1"}


def refuse(node, methods=(Method.PRELOAD_BLOCKS, Method.STORE_BLOCKS)):
    """Make a node refuse pushed blocks. Return the list of those calls, and a function that ends the refusals."""
    calls, handlers = [], dict(node.peer_calls.handlers)

    def answer(_peer, body):
        calls.append(body)
        raise UnavailableError("this node takes no further pushes now")

    node.peer_calls.handlers.update(dict.fromkeys(methods, answer))
    return calls, lambda: node.peer_calls.handlers.update(handlers)


def sent_bytes(node):
    return sum(sent for _, sent in node.transport.traffic().values())


def pass_over(writer, other):
    writer.pusher.recipients.pass_over(other.identity.id, NEVER_SECONDS)


@SIZES
async def test_a_file_gets_its_name_only_after_its_second_copy(tmp_path, size_bytes):
    async with pool(tmp_path, {}, {}) as (writer, peer):
        frozen = Freeze(peer, [Method.STORE_BLOCKS])
        writing = asyncio.create_task(put(writer, "photo", os.urandom(size_bytes)))
        with watching(writing):
            await until(lambda: frozen.calls)
        await writer.namespace_db.change(lambda _batch: None)
        assert not await knows(writer, "photo")
        frozen.thaw()
        await writing
        assert await whole_holders([peer], writer, "photo")


async def test_a_large_file_travels_once_and_its_writer_waits_while_the_peer_is_behind(tmp_path):
    async with pool(tmp_path, {}, {}) as (writer, peer):
        frozen, read_mib = Freeze(peer), []

        async def source():
            for number in range(40):
                read_mib.append(number)
                yield os.urandom(MIB)

        staging = asyncio.create_task(writer.tree.stage(source(), path="film"))
        with watching(staging):
            await until(lambda: writer.pusher.preloading_bytes >= writer.pusher.recipients.window_bytes())
            await until(lambda: frozen.calls)
        assert frozen.held_bytes <= writer.pusher.recipients.window_bytes() < 3 * MIB
        assert len(read_mib) < 40
        frozen.thaw()
        await writer.tree.put("film", [await staging])
        assert await whole_holders([peer], writer, "film")
        assert sent_bytes(writer) < 41 * MIB


async def test_the_leaves_of_a_photo_travel_in_one_preload(tmp_path, monkeypatch):
    monkeypatch.setattr(preloader, "_GATHER_SECONDS", NEVER_SECONDS)
    monkeypatch.setattr(recipients.Recipients, "window_bytes", lambda *_: 100 * MIB)
    async with pool(tmp_path, {}, {}) as (writer, peer):
        await put(writer, "photo", os.urandom(3 * MIB))
        assert writer.pusher.recipients.counts[Method.PRELOAD_BLOCKS] == 1
        assert await whole_holders([peer], writer, "photo")


async def test_a_write_that_pauses_sends_what_it_has_gathered(tmp_path):
    async with pool(tmp_path, {}, {}) as (writer, peer):
        content = os.urandom(100 * KIB)
        block = Block(cids.make(cids.RAW, content), content)
        async with await writer.writes.begin(AddTarget("film")) as transaction:
            await transaction.put([block])
            await until(lambda: not writer.pusher.preloading_bytes)
            assert await peer.storage.get_many([block.key]) == [content]


async def test_preloaded_blocks_are_freed_without_a_garbage_collection(tmp_path):
    async with pool(tmp_path, {}, {}) as (writer, _):
        content = os.urandom(8 * MIB)
        gc.collect()
        gc.disable()
        try:
            await put(writer, "film", content)
            kept = [each for each in gc.get_objects() if isinstance(each, push.Push)]
        finally:
            gc.enable()
        assert not kept


@SIZES
async def test_blocks_that_only_this_machine_holds_count_as_new(tmp_path, size_bytes):
    async with pool(tmp_path, {}, {}) as (writer, peer):
        await make_folder(writer, "scratch", {"copies": 1})
        written, copied = os.urandom(size_bytes), os.urandom(size_bytes)
        await put(writer, "scratch/written", written)
        original = await put(writer, "scratch/copied", copied)
        assert peer.storage.usage().block_count <= 2, "it has at most the interior nodes"
        await put(writer, "written", written)
        await writer.tree.copy(original, "copied")
        assert await whole_holders([peer], writer, "written")
        assert await whole_holders([peer], writer, "copied")
        before_bytes = sent_bytes(writer)
        await put(writer, "again", written)
        assert sent_bytes(writer) - before_bytes < 100 * KIB


async def test_an_add_of_many_files_waits_for_names_that_the_peer_must_pull(tmp_path, monkeypatch):
    monkeypatch.setattr(ingest, "WHOLE_ENTRIES_MAX", 5)
    monkeypatch.setattr(push, "_CHANGES_MAX", 0)
    async with pool(tmp_path, {}, {}) as (writer, peer):
        (folder := tmp_path / "letters").mkdir()
        for number in range(20):
            (folder / str(number)).write_bytes(os.urandom(100))
        await add(writer, folder)
        assert all([await whole_holders([peer], writer, f"letters/{number}") for number in range(20)])
        await writer.tree.move("letters", "post")
        assert await knows(peer, "post/19")


async def test_a_block_that_is_discarded_while_its_name_arrives_is_kept_again(tmp_path, monkeypatch):
    """A peer that was replaced has the blocks of an ended lease, and may pull their name just as it discards them."""
    async with pool(tmp_path, {"node.second_copy_wait_seconds": "0"}, {}) as (writer, peer):
        block = Block(cids.make(cids.RAW, content := os.urandom(KIB)), content)
        await peer.storage.put([block])
        is_releasing, is_listed = asyncio.Event(), asyncio.Event()
        release, list_blocks = peer.storage.release, peer.dag.list_blocks

        async def slow_release(keys, **options):
            is_releasing.set()
            await is_listed.wait()
            await release(keys, **options)

        async def noted_listing(sources):
            listed = await list_blocks(sources)
            is_listed.set()
            return listed

        monkeypatch.setattr(peer.storage, "release", slow_release)
        monkeypatch.setattr(peer.dag, "list_blocks", noted_listing)
        discarding = asyncio.create_task(peer.writes.committer.discard(cids.short_keys([block.key])))
        await until(is_releasing.is_set)
        await put(writer, "log", content)
        await discarding
        await until(lambda: has_copy(peer, block.key))


async def test_exempt_writes_wait_for_no_second_copy(tmp_path):
    async with pool(tmp_path, {}, {}, {"node.second_copy_wait_seconds": "0"}) as (writer, peer, hasty):
        freezes = [Freeze(node) for node in (writer, peer, hasty)]
        await add(writer, tmp_path / "single", 2 * MIB, copies=1)
        await add(writer, tmp_path / "linked", 2 * MIB, link=True)
        await add(writer, tmp_path / "watched", 2 * MIB, is_watched=True)
        await put(hasty, "photo", os.urandom(2 * MIB))
        await put(hasty, "note", b"note")
        await hasty.tree.move("note", "letter")
        assert [each.calls for each in freezes] == [[], [], []]


async def test_a_laptop_waits_for_one_storing_machine(tmp_path):
    async with pool(tmp_path, {}, {}) as (laptop, nas):
        await laptop.admin.set_laptop(True, one_copy=True)
        await until(lambda: nas.engine.node(laptop.identity.id).laptop)
        await until(lambda: nas.engine.active_features == laptop.engine.active_features)
        frozen = Freeze(nas, [Method.STORE_BLOCKS])
        writing = asyncio.create_task(put(laptop, "photo", os.urandom(3 * MIB)))
        with watching(writing):
            await until(lambda: frozen.calls)
        frozen.thaw()
        await writing
        assert await whole_holders([nas], laptop, "photo")


async def test_the_nearest_peer_takes_the_awaited_copy(tmp_path):
    zones = [{"node.zone": zone} for zone in ("home", "home", "parents")]
    async with pool(tmp_path, *zones) as (writer, near, far):
        frozen = Freeze(far)
        for number, size_bytes in enumerate([KIB] * 10 + [2 * MIB] * 4):
            await put(writer, str(number), os.urandom(size_bytes))
            assert await whole_holders([near], writer, str(number))
        assert not frozen.calls


@SIZES
@pytest.mark.parametrize("method", [Method.STORE_BLOCKS, Method.MERGE_NAMES], ids=["blocks", "names"])
async def test_a_frozen_peer_is_replaced_by_another_and_then_tried_last(tmp_path, monkeypatch, size_bytes, method):
    monkeypatch.setattr(recipients, "HEDGE_SECONDS", 0.05)
    monkeypatch.setattr(NamespaceSync, "pull", lambda *_, **__: asyncio.Event().wait())
    async with pool(tmp_path, {"node.second_copy_wait_seconds": "1000"}, {}, {}) as (writer, stuck, healthy):
        pass_over(writer, healthy)
        frozen = Freeze(stuck, [method])
        await put(writer, "photo", os.urandom(size_bytes))
        assert frozen.calls
        assert await whole_holders([healthy], writer, "photo")
        assert writer.pusher.recipients.is_passed_over(stuck.identity.id)
        frozen.thaw()


async def test_two_frozen_peers_that_were_measured_as_slow_cost_a_write_one_timeout(tmp_path, monkeypatch):
    monkeypatch.setattr(recipients, "HEDGE_SECONDS", 0.05)
    async with pool(tmp_path, {"node.second_copy_wait_seconds": "2"}, {}, {}) as (writer, *peers):
        links = [writer.pusher.recipients._links[peer.identity.id] for peer in peers]
        for link in links:  # a call has outlasted an earlier freeze
            now = time.monotonic()
            link.end(link.begin(64 * KIB, 0.0, now - 14), now, has_succeeded=True)
        ended_sizes, end = [], recipients.Link.end

        def note_end(link, call, *arguments, **options):
            ended_sizes.append(call.size_bytes)
            end(link, call, *arguments, **options)

        monkeypatch.setattr(recipients.Link, "end", note_end)
        freezes = [Freeze(peer) for peer in peers]
        await put(writer, "photo", os.urandom(200 * KIB))
        assert sum(size_bytes > 200 * KIB for size_bytes in ended_sizes) == 1
        assert PUSHES_FAILING in faults_of(writer)
        for frozen in freezes:
            frozen.thaw()


@SIZES
async def test_a_frozen_only_peer_delays_one_write_and_the_status_says_so_until_it_answers(tmp_path, size_bytes):
    async with pool(tmp_path, IMPATIENT, {}) as (writer, peer):
        frozen = Freeze(peer)
        await put(writer, "first", os.urandom(size_bytes))
        assert PUSHES_FAILING in faults_of(writer)
        assert "takes no second copies" in writer.status().sentence
        before_bytes = frozen.held_bytes
        writer.pusher.wait_seconds = NEVER_SECONDS
        await put(writer, "second", os.urandom(size_bytes))
        await writer.tree.move("second", "third")
        assert frozen.held_bytes - before_bytes < KIB, "only a probe is sent"

        writer.pusher.recipients.call_seconds = NEVER_SECONDS
        frozen.thaw()
        await until(lambda: PUSHES_FAILING not in faults_of(writer))
        await put(writer, "fourth", os.urandom(size_bytes))
        assert await whole_holders([peer], writer, "fourth")


@SIZES
async def test_a_write_outlasts_the_refusals_of_its_only_peer(tmp_path, size_bytes):
    async with pool(tmp_path, {}, {}) as (writer, peer):
        _, end_refusals = refuse(peer)
        writing = asyncio.create_task(put(writer, "photo", os.urandom(size_bytes)))
        with watching(writing):
            await until(lambda: knows(writer, "photo"))
        assert not writing.done()
        end_refusals()
        await writing
        assert await whole_holders([peer], writer, "photo")


async def test_a_peer_that_keeps_refusing_fails_no_write_and_delays_only_the_first(tmp_path):
    async with pool(tmp_path, IMPATIENT, {}) as (writer, peer):
        _, end_refusals = refuse(peer)
        await put(writer, "first", b"1")
        writer.pusher.wait_seconds = writer.pusher.recipients.call_seconds = NEVER_SECONDS
        await put(writer, "second", b"2")
        assert PUSHES_FAILING in faults_of(writer)
        end_refusals()
        assert await holders([peer], await put(writer, "third", b"3"))
        await until(lambda: PUSHES_FAILING not in faults_of(writer))


async def test_new_files_beside_an_unchanged_folder_with_sync_get_their_second_copy(tmp_path):
    async with pool(tmp_path, {}, {}) as (writer, peer):
        (tmp_path / "photos/tax").mkdir(parents=True)
        (tmp_path / "photos/tax/receipt").write_bytes(b"receipt")
        await add(writer, tmp_path / "photos", is_explicit=True)
        await make_folder(writer, "photos/tax", {"sync": True})
        (tmp_path / "photos/cat").write_bytes(os.urandom(KIB))
        await add(writer, tmp_path / "photos", is_explicit=True)
        assert await whole_holders([peer], writer, "photos/cat")


@pytest.mark.parametrize("peer_is", ["current", "of the last release"])
async def test_a_peer_that_has_forgotten_the_writers_vector_in_a_restart_takes_the_next_write(
    tmp_path, monkeypatch, peer_is
):
    async with pool(tmp_path, {}, {}) as (writer, peer):
        await put(writer, "first", b"1")
        monkeypatch.setattr(NamespaceSync, "pull", lambda *_, **__: asyncio.Event().wait())
        await put(writer, "second", b"2")
        peer.peer_vectors._states.clear()
        if peer_is != "current":
            monkeypatch.setattr(receiver, "UnknownBaseError", ZeroDivisionError)  # it reports that as an error
        assert await holders([peer], await put(writer, "third", b"3"))
        unforeseen_count = peer.fault_boundary.counts.pop(UNFORESEEN)
        assert peer_is != "current" or not unforeseen_count


async def test_large_calls_that_are_refused_slowly_do_not_make_a_peer_silent(tmp_path, monkeypatch):
    monkeypatch.setattr(recipients, "SLOW_FAILURE_SECONDS", -1)
    async with pool(tmp_path, {}, {}) as (writer, peer):
        refuse(peer, [Method.PRELOAD_BLOCKS])
        writer.pusher.recipients.on_silent = lambda _node: None  # no probe would end the silence
        await put(writer, "film", os.urandom(6 * MIB))
        assert await whole_holders([peer], writer, "film")


async def test_blocks_whose_lease_was_lost_are_sent_again(tmp_path):
    async with pool(tmp_path, {}, {}) as (writer, peer):
        merge = peer.peer_calls.handlers[Method.MERGE_NAMES]

        async def lose_the_copy_and_merge(node, body):
            peer.peer_calls.handlers[Method.MERGE_NAMES] = merge
            for lease in list(peer.leases._leases):
                peer.leases.end(lease)
            await peer.storage.delete(await peer.storage.find(await peer.storage.copies()))
            return await merge(node, body)

        peer.peer_calls.handlers[Method.MERGE_NAMES] = lambda *call: asyncio.ensure_future(
            lose_the_copy_and_merge(*call)
        )
        assert await holders([peer], await put(writer, "file", b"content"))


@pytest.mark.parametrize("limited", [0, 1], ids=["writer", "peer"])
async def test_a_push_waits_for_a_bandwidth_limit_ahead_of_repairs(tmp_path, limited):
    settings = [{}, {}]
    settings[limited] = {"node.bandwidth_limit": "2MB/s"}
    async with pool(tmp_path, *settings) as nodes:
        writer, peer = nodes
        for pacer in (nodes[limited].bandwidth.sending, nodes[limited].bandwidth.receiving):
            pacer.charge(2_000_000 * NEVER_SECONDS)  # repairs have taken the next hour
        began = asyncio.get_running_loop().time()
        await put(writer, "film", os.urandom(5 * MIB))
        assert await whole_holders([peer], writer, "film")
        assert asyncio.get_running_loop().time() - began > 1


async def test_a_bandwidth_limit_bounds_the_window_although_the_first_call_passes_at_once(tmp_path):
    async with pool(tmp_path, {"node.bandwidth_limit": "1MB/s"}, {}) as (writer, _):
        await put(writer, "photo", os.urandom(500 * KIB))
        assert writer.pusher.recipients.window_bytes() <= 2_000_000
