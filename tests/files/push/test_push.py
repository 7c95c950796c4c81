"""Real nodes in one process push their writes to each other. Replication is switched off wherever a test must show that
the push, and not a fetch, has made a copy.
"""

import asyncio
import os
from contextlib import asynccontextmanager

import pytest
from pools.grouped_pools import leaves_of
from pools.home_nodes import Home, add, know_each_other, whole
from pools.pushing_pool import PATIENT, has_copy, holders, knows, make_folder, pool, put, whole_holders
from waits import LIMIT_SECONDS, NEVER_SECONDS, until, watching

from ralnode.api import Block, ChangedError, Condition, Held, LocalError
from ralnode.api.limits import KIB, MIB
from ralnode.api.problems import FILE_FAILING, Problem
from ralnode.blocks.peer_calls import Method
from ralnode.control.commands.registry import run
from ralnode.dag import cid as cids
from ralnode.engine.health.replica_reports import has_disk_problem
from ralnode.files.push import leases, messages, pusher, recipients
from ralnode.files.write.sync import SyncCommitter
from ralnode.files.write.trash import Trash
from ralnode.namespace.model.encodings import KEYS
from ralnode.namespace.model.rows import Content, Kind
from ralnode.namespace.service import flush_gate
from ralnode.namespace.service.peer_sync import NamespaceSync


@pytest.fixture(autouse=True)
def quick_sweeps(monkeypatch):
    monkeypatch.setattr(leases, "SWEEP_SECONDS", 0.05)


@pytest.fixture
def no_hidden_rows(monkeypatch):
    monkeypatch.delattr(SyncCommitter, "commit_by_replication")


@pytest.mark.usefixtures("no_fetches")
async def test_a_small_write_is_answered_when_a_planned_owner_on_another_host_has_it(tmp_path):
    hosts = [{"node.host": host} for host in ("here", "here", "there", "elsewhere")]
    async with pool(tmp_path, *hosts) as (writer, other_disk, *others):
        items = [await put(writer, "one/empty", b"")]
        items += await asyncio.gather(*(put(writer, f"one/{at}", os.urandom(4 * KIB)) for at in range(30)))
        items.append(await put(writer, "one/nearly a MiB", os.urandom(MIB - 1)))
        for item in items:
            assert len(await holders(others, item)) == 1
            assert not await has_copy(other_disk, item.cid)
        await until(lambda: writer.engine.table.is_planned)
        for item, owners in zip(items, writer.engine.holders_of(cids.short_keys([i.cid for i in items])), strict=True):
            assert (await holders(others, item))[0].identity.id in [peer.id for peer in owners]

        await writer.tree.move("one/empty", "moved")
        assert any([await knows(node, "moved") for node in others])

        (folder := tmp_path / "letters").mkdir()
        for number in range(50):
            (folder / str(number)).write_bytes(os.urandom(100))
        before = writer.pusher.recipients.counts[Method.MERGE_NAMES]
        await add(writer, folder)
        assert writer.pusher.recipients.counts[Method.MERGE_NAMES] - before <= len(others), "a batch waits once"
        for number in range(50):
            assert await holders(others, await writer.tree.stat(f"letters/{number}"))


@pytest.mark.usefixtures("no_fetches")
async def test_nothing_is_pushed_for_one_copy_and_a_refused_write_leaves_no_replica(tmp_path):
    async with pool(tmp_path, {}, {}) as (writer, peer):
        await add(writer, tmp_path / "scratch", 100, copies=1)
        await make_folder(writer, "single", {"copies": 1})
        await put(writer, "single/file", b"only here")
        assert (await peer.storage.copies()).size == 0

        first = await put(writer, "file", b"first")
        with pytest.raises(ChangedError):
            await put(writer, "file", b"second", only_if=Condition(is_absent=True))
        await until(lambda: not len(peer.leases))

        async def copies():
            return (await peer.storage.copies()).tolist()

        await until(copies, equals=[cids.short_key(first.cid)])


@pytest.mark.usefixtures("no_fetches")
async def test_the_first_write_after_a_restart_waits_to_meet_a_peer(tmp_path, monkeypatch):
    monkeypatch.setattr(pusher, "_DISCOVERY_SECONDS", NEVER_SECONDS)
    home = Home(tmp_path)
    async with home.node("peer") as peer:
        async with home.node("writer") as writer:
            await until(lambda: know_each_other(writer, peer) and writer.pusher.ready_peers())
        async with home.node("writer", **PATIENT) as writer:
            assert await holders([peer], await put(writer, "file", b"content"))


@pytest.mark.usefixtures("no_fetches", "no_hidden_rows")
async def test_sync_tries_a_passed_over_peer_if_there_is_no_other(tmp_path):
    async with pool(tmp_path, {}, {}) as (writer, peer):
        await make_folder(writer, "safe", {"sync": True})
        writer.pusher.recipients.pass_over(peer.identity.id, 600)
        assert await holders([peer], await put(writer, "safe/file", b"content"))


async def test_sync_does_not_wait_for_a_machine_whose_failed_disk_takes_no_names(tmp_path, monkeypatch):
    async def fail(*_):
        raise LocalError("the disk has failed")

    monkeypatch.setattr("ralnode.files.write.sync._TIMEOUT_SECONDS", LIMIT_SECONDS)
    async with pool(tmp_path, {}, {}, {}) as (writer, healthy, failed):
        await make_folder(writer, "safe", {"sync": True})
        monkeypatch.setattr(failed.namespace_db, "merge", fail)
        failed.problems.sources.append(lambda: [Problem(FILE_FAILING, text="the disk has failed")])
        await until(lambda: has_disk_problem(writer.engine.node(failed.identity.id)))
        assert await holders([healthy], await put(writer, "safe/file", b"content"))


@pytest.mark.usefixtures("no_fetches")
async def test_each_file_of_a_batch_is_pushed_by_its_own_copies(tmp_path, monkeypatch):
    async with pool(tmp_path, {}, {}) as (writer, peer):
        for folder in ("mixed", "scratch"):
            (tmp_path / folder).mkdir()
            await add(writer, tmp_path / folder)
        await make_folder(writer, "mixed/single", {"copies": 1})
        await make_folder(writer, "scratch", {"copies": 1})
        await make_folder(writer, "scratch/kept", {"copies": 2})
        monkeypatch.setattr(NamespaceSync, "pull", lambda *_, **__: asyncio.Event().wait())
        small = {"mixed/note": True, "mixed/single/note": False, "scratch/note": False, "scratch/kept/note": True}
        for path in small:
            (tmp_path / path).parent.mkdir(exist_ok=True)
            (tmp_path / path).write_text(path)
        (tmp_path / "mixed/photo").write_bytes(os.urandom(2 * MIB))
        (tmp_path / "empty").mkdir()
        for folder in ("mixed", "scratch", "empty"):
            await add(writer, tmp_path / folder)
        assert {path: bool(await holders([peer], await writer.tree.stat(path))) for path in small} == small
        assert await whole_holders([peer], writer, "mixed/photo")
        assert await knows(peer, "empty")


@pytest.mark.usefixtures("no_fetches")
async def test_the_share_of_a_full_peer_goes_to_another(tmp_path):
    async with pool(tmp_path, {}, {}, {}) as (writer, full, roomy):
        usage = full.storage.usage()
        reservation = await full.storage.reserve(usage.capacity_bytes - usage.used_bytes - 3 * MIB)
        for at in range(12):
            assert await holders([full, roomy], await put(writer, f"file {at}", os.urandom(100))) == [roomy]
        await reservation.release()


@pytest.mark.usefixtures("no_fetches", "no_hidden_rows")
async def test_a_write_with_sync_has_its_copies_and_its_name_everywhere_without_replication(tmp_path):
    async with pool(tmp_path, {}, {}, {}) as nodes:
        writer = nodes[0]
        await make_folder(writer, "two", {"sync": True})
        await make_folder(writer, "three", {"sync": True, "copies": 3})
        for folder, copies in (("two", 2), ("three", 3)):
            assert len(await holders(nodes, await put(writer, f"{folder}/small", os.urandom(KIB)))) == copies
            assert all([await knows(node, f"{folder}/small") for node in nodes])
            item = await put(writer, f"{folder}/large", content := os.urandom(5 * MIB))
            for key in [item.cid, *await leaves_of(writer, item.path)]:
                assert sum([await has_copy(node, key) for node in nodes]) >= copies
            assert [await whole(node, item.path) for node in nodes] == [content] * 3
        assert writer.pusher.recipients.counts[Method.PRELOAD_BLOCKS] >= 3, "one call for each copy on a peer"
        sent_bytes = sum(sent for _, sent in writer.transport.traffic().values())
        assert sent_bytes < (5 + 10 + 5 + 1) * MIB, "three copies and one read of them, and nothing twice"


async def test_a_write_with_sync_has_no_name_before_its_copy_and_falls_back_to_replication(tmp_path):
    async with pool(tmp_path, {}, {}) as (writer, peer):
        await make_folder(writer, "safe", {"sync": True})
        refusal = asyncio.get_running_loop().create_future()
        calls = []
        peer.peer_calls.handlers[Method.STORE_BLOCKS] = lambda *call: calls.append(call) or refusal
        writing = asyncio.create_task(put(writer, "safe/file", b"content"))
        with watching(writing):
            await until(lambda: calls)
        assert not await knows(writer, "safe/file")
        refusal.set_exception(recipients.UnavailableError("the disk is full"))
        del peer.peer_calls.handlers[Method.STORE_BLOCKS]
        assert await holders([peer], await writing)


async def test_sync_does_not_count_a_replica_whose_lease_was_lost(tmp_path):
    async with pool(tmp_path, {}, {}) as (writer, peer):
        await make_folder(writer, "safe", {"sync": True})
        merge = peer.peer_calls.handlers[Method.MERGE_NAMES]

        async def lose_the_copy_and_merge(node, body):
            for lease in list(peer.leases._leases):
                peer.leases.end(lease)
            await peer.storage.delete(await peer.storage.find(await peer.storage.copies()))
            return await merge(node, body)

        peer.peer_calls.handlers[Method.MERGE_NAMES] = lambda *call: asyncio.ensure_future(
            lose_the_copy_and_merge(*call)
        )
        assert await holders([peer], await put(writer, "safe/file", b"content"))


async def test_over_a_transport_without_calls_a_peer_fetches_its_copies(tmp_path, monkeypatch):
    async with pool(tmp_path, {}, {}) as (writer, peer):
        monkeypatch.setattr(writer.peer_calls, "_transport", None)
        await make_folder(writer, "safe", {"sync": True})
        plain = await put(writer, "plain", b"plain")
        assert await holders([peer], await put(writer, "safe/file", b"synced"))
        await until(lambda: holders([peer], plain))
        assert not writer.pusher.recipients.counts


@asynccontextmanager
async def pair_without_flushes(tmp_path, monkeypatch):
    """Yield two nodes on which neither a timer nor a pull flushes the pushed names."""
    async with pool(tmp_path, {}, {}) as nodes:
        await make_folder(nodes[0], "safe", {"sync": True})
        monkeypatch.setattr(flush_gate, "FLUSH_SECONDS", NEVER_SECONDS)
        monkeypatch.setattr(NamespaceSync, "pull", lambda *_: asyncio.sleep(NEVER_SECONDS))
        monkeypatch.setattr(Trash, "expire", lambda *_: asyncio.sleep(0))
        await until(lambda: not any(node.namespace_sync.is_busy for node in nodes))
        for node in nodes:
            await node.namespace_db.change(lambda _batch: None)
        yield nodes


async def test_a_peer_serves_an_unflushed_file_and_flushes_before_it_confirms_the_copy(tmp_path, monkeypatch):
    async with pair_without_flushes(tmp_path, monkeypatch) as (writer, peer):
        vector, item = peer.engine.version_vector(), await put(writer, "letter", b"dear")
        assert await whole(peer, "letter") == b"dear"
        assert (peer.engine.version_vector(), len(peer.leases)) == (vector, 1)
        assert await writer.namespace.copies.have_all_merged(writer.engine.version_vector())
        assert (peer.namespace_db.store.has_unflushed, len(peer.leases)) == (False, 0)
        assert await has_copy(peer, item.cid)

        await put(writer, "second", b"sir")
        await peer.tree.move("second", "safe/second")
        assert await whole(writer, "safe/second") == b"sir"


async def test_sync_and_keys_wait_for_both_disks_and_fsync_sends_what_was_deferred(tmp_path, monkeypatch):
    async with pair_without_flushes(tmp_path, monkeypatch) as (writer, peer):

        def unflushed():
            return [node for node in (writer, peer) if node.namespace_db.store.has_unflushed]

        await writer.namespace.change(lambda batch: batch.put("a", Content(Kind.FOLDER)), may_defer=True)
        assert (unflushed(), await knows(peer, "a")) == ([writer], False)
        await writer.namespace.flush()
        assert (unflushed(), await knows(peer, "a")) == ([peer], True)
        await writer.namespace.wait_for_peers("safe")  # the earlier push has brought all rows
        assert not unflushed()
        await writer.namespace.change(lambda batch: batch.put("safe/a", Content(Kind.FOLDER)), may_defer=True)
        assert (unflushed(), await knows(peer, "safe/a")) == ([], True)
        await writer.namespace.change(lambda batch: batch.put(KEYS, Content(Kind.FOLDER)))
        assert not unflushed()


@pytest.mark.parametrize("occasion", ["watched write", "stop"])
async def test_a_deferred_deletion_is_sent_before_a_watched_write_or_a_stop(tmp_path, monkeypatch, occasion):
    monkeypatch.setattr(pusher, "FLUSH_SECONDS", NEVER_SECONDS)
    async with pair_without_flushes(tmp_path, monkeypatch) as (writer, peer):

        async def is_deleted_on_peer():
            return not await knows(peer, "letter")

        await put(writer, "letter", b"dear")
        await writer.namespace.remove(lambda batch: batch.delete("letter"), may_defer=True)
        assert not await is_deleted_on_peer()
        if occasion == "stop":
            writer.request_stop()
            await until(is_deleted_on_peer)
        else:
            await add(writer, tmp_path / "watched", KIB, is_watched=True)
            assert await is_deleted_on_peer()


async def test_a_burst_sends_each_row_once_and_a_peer_that_has_lost_rows_gets_them_again(tmp_path, monkeypatch):
    monkeypatch.setattr(recipients, "_MERGED_SECONDS", NEVER_SECONDS)
    async with pair_without_flushes(tmp_path, monkeypatch) as (writer, peer):
        await put(writer, "first", b"1")
        deltas = []
        with monkeypatch.context() as patch:
            patch.setattr(peer.namespace_db, "merge", lambda delta, *_, **__: asyncio.sleep(0, deltas.append(delta)))
            await put(writer, "second", b"2")
        assert [(b"first" in each, b"second" in each) for each in deltas] == [(False, True)]
        await put(writer, "third", b"3")
        assert all([await knows(peer, path) for path in ("second", "third")])


async def test_a_file_that_is_erased_before_its_name_is_flushed_leaves_no_block_on_the_peer(tmp_path, monkeypatch):
    monkeypatch.setattr(leases, "SWEEP_SECONDS", NEVER_SECONDS)
    monkeypatch.setattr(flush_gate, "_LISTING_SECONDS_MAX", NEVER_SECONDS)
    async with pair_without_flushes(tmp_path, monkeypatch) as (writer, peer):
        item = await put(writer, "secret", b"1234")
        await writer.namespace.remove(lambda batch: batch.erase("secret"))
        assert await has_copy(peer, item.cid)
        await peer.namespace_db.gate.flush()
        await until(lambda: not peer.storage.usage().block_count)


@pytest.mark.slow
async def test_an_erase_deletes_a_block_whose_preload_arrived_after_its_copy(tmp_path, monkeypatch):
    may_sweep = asyncio.Event()
    sweep = leases.Leases._sweep

    async def sweep_later(*arguments):
        await may_sweep.wait()
        await sweep(*arguments)

    monkeypatch.setattr(leases.Leases, "_sweep", sweep_later)
    async with pool(tmp_path, {}, {}) as (writer, peer):
        blocks = []
        for name in ("erased", "written again", "kept"):
            item = await put(writer, name, name.encode())
            blocks.append(Block(item.cid, name.encode()))
        keys = [block.key for block in blocks]
        await until(lambda: len(peer.status().entries) == 3 and peer.engine.is_listed() and not peer.leases)
        request = messages.StoreRequest(blocks=blocks)
        await writer.pusher.recipients.send_blocks(peer.identity.id, Method.PRELOAD_BLOCKS, request)

        for name in ("erased", "written again"):
            await run(peer, "rm", {"path": name, "now": True})
        await until(lambda: peer.storage.held(keys), equals=[Held.CACHED, Held.CACHED, Held.COPY])
        await put(peer, "written again", b"written again")
        may_sweep.set()
        await until(lambda: peer.storage.usage().block_count == 2)
        assert await peer.storage.held(keys[1:]) == [Held.COPY, Held.COPY]
