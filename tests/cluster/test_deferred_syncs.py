"""What an answer promises although some fsyncs come later: power cuts and failed fsyncs under two whole nodes.

Each test runs on two current nodes, and again with either of them replaced by release 0.3.0.
"""

import errno
import os
import subprocess
from contextlib import suppress
from functools import partial

import pytest
from chaos.folders import assemble
from chaos.powered_pool import (
    NAMES,
    TEMPTING_SECONDS,
    PoweredPool,
    content_in,
    is_ahead,
    needs_compiler,
    while_names_are_held,
    with_fewest_syncs,
)
from chaos.shim import Scope
from mounting.mounts import needs_fuse
from pools.spawned_node import CURRENT
from releases.installed import V0_7, release
from waits import wait_for, wait_until_settled

from ralnode.api import RalnodeError

pytestmark = [needs_compiler, needs_fuse, pytest.mark.timeout(600), pytest.mark.release_cases("*[old-*]")]

REPEAT_COUNT = 3
"""A peer's pull, which is always synced, sometimes overtakes a push. One attempt could therefore miss a fault."""


@pytest.fixture(scope="module", params=["current", "old-peer", "old-writer"])
def started(request):
    programs = {name: release(V0_7) if request.param == f"old-{name}" else CURRENT for name in ("writer", "peer")}
    with PoweredPool(**programs) as made:
        yield made


@pytest.fixture
def pool(started):
    for machine in started.members:
        machine.shim.lift()
    started.restore_power()
    started.entrances.await_open()
    started.shell("ls >/dev/null")
    yield started
    for machine in started.members:
        machine.check_process()


@pytest.fixture
def writer(pool):
    return pool.writer


@pytest.fixture
def peer(pool):
    return pool.peers[0]


def rested_file(pool, folder="plain"):
    made = pool.put(folder)
    pool.rest()
    return made


def promised_disks(pool, folder):
    """Return what a power cut would leave on the machines that must have an answered change in this folder."""
    return [machine.saved() for machine in (pool.members if folder == "safe" else [pool.writer])]


# --- what is on the disks at the moment of an answer ------------------------------------------------------------------


@pytest.mark.parametrize("folder", ["plain", "safe"])
@pytest.mark.parametrize(("entrance", "size_bytes"), [("mount", 3000), ("mount", 1_100_000), ("s3", 3000)])
def test_an_answered_write_is_on_the_disks(pool, folder, entrance, size_bytes):
    path, content = pool.new_path(folder), os.urandom(size_bytes)

    def write():
        if entrance == "mount":
            pool.shell(f"tee {path} >/dev/null", content)
        else:
            pool.entrances.write(entrance, path, content)

    with with_fewest_syncs(pool.members, write):
        assert all(content_in(disk, path) == content for disk in promised_disks(pool, folder))


def test_the_second_machine_has_synced_the_blocks_of_an_answered_write_and_knows_its_name(pool, peer):
    made = []
    with with_fewest_syncs([peer], lambda: made.extend(pool.put())):
        path, content = made
        assert content_in(peer.saved(), path, names=peer.cached) == content


@pytest.mark.parametrize("folder", ["plain", "safe"])
def test_an_answered_change_of_a_name_is_on_the_disks(pool, folder):
    path, _ = pool.put(folder)
    remove = "rm {0}-new" if folder == "safe" else "rm {0}-new; sync plain"
    steps = {"mv {0} {0}-new": ["-new"], remove: [], "mkdir {0}": [""], "ln -s a {0}-link": ["", "-link"]}
    for script, endings in steps.items():
        with with_fewest_syncs(pool.members, partial(pool.shell, script.format(path))):
            for disk in promised_disks(pool, folder):
                names = disk.facts()
                assert [each for each in ("", "-new", "-link") if path + each in names] == endings, script


@pytest.mark.parametrize(
    ("folder", "script"),
    [
        ("plain", "chmod 600 {0}; sync {0}"),
        ("plain", "touch -h -d 2001-02-03 {0}; sync plain"),
        ("safe", "chmod 600 {0}"),
        ("safe", "touch -h -d 2001-02-03 {0}"),
    ],
    ids=["fsync of the file", "fsync of its folder", "chmod under sync", "utime under sync"],
)
def test_attributes_are_on_the_disks_after_fsync_and_under_sync(pool, writer, folder, script):
    for _ in range(REPEAT_COUNT):
        path, _ = rested_file(pool, folder)
        before = writer.cached.facts()[path]
        with with_fewest_syncs(pool.members, partial(pool.shell, script.format(path))):
            assert all(disk.facts()[path] != before for disk in promised_disks(pool, folder))


def test_attributes_reach_both_disks_unasked(pool, writer):
    path, _ = rested_file(pool)
    before = writer.cached.facts()[path]
    pool.shell(f"chmod 600 {path}")
    wait_for(lambda: all(each.saved().facts()[path] != before for each in pool.members), pause_seconds=0.5)


@pytest.mark.parametrize("flag", ["--wait", "--move"])
def test_add_confirms_no_copy_whose_name_the_peer_has_not_synced(pool, writer, peer, flag):
    for number in range(REPEAT_COUNT):
        name, content = f"added{flag}{number}", os.urandom(3000)
        pool.rest()
        with with_fewest_syncs(
            [peer], partial(writer.add, name, content, flag), prefix=NAMES, patience_seconds=TEMPTING_SECONDS
        ):
            assert all(content_in(each.saved(), name) == content for each in pool.members)


def test_a_peer_frees_no_block_for_an_erasure_that_it_has_not_synced(pool, writer, peer):
    path, content = rested_file(pool)
    root = writer.cached.files()[path]
    wait_until_settled(pool.members)
    with while_names_are_held(peer, lambda: writer.ask("rm", path=path, now=True)):
        assert content_in(peer.saved(), path) == content
        assert root in peer.cached.copies()
    wait_for(lambda: root not in peer.cached.copies(), what="the block to be freed", pause_seconds=0.3)


# --- power cuts -------------------------------------------------------------------------------------------------------


def test_each_machine_alone_has_its_answered_files_after_a_power_cut(pool, writer, peer):
    safe = dict(pool.put("safe", size_bytes) for size_bytes in (1_100_000, 3000))
    plain = dict(pool.put() for _ in range(3))
    changed, roots = next(iter(plain)), writer.cached.files()
    with with_fewest_syncs(pool.members, lambda: pool.shell(f"chmod 600 {changed}")):
        for machine in pool.members:
            machine.cut_power()
    assert not is_ahead(peer.cached.version_vector(), writer.cached.version_vector())

    for machine, other in ((writer, peer), (peer, writer)):
        machine.shim.block([other.ports.transport, other.ports.gossip])
    try:
        for machine, files in ((writer, safe | plain), (peer, safe)):
            machine.start(machine.program)
            assert {roots[path] for path in safe | plain} <= machine.cached.blocks().keys()
            named = machine.cached.files().keys() & (safe | plain)  # a block whose name was lost may become cache
            assert {roots[path] for path in named} <= machine.cached.copies()
            assert [path for path in files if content_in(machine.cached, path) != files[path]] == []
    finally:
        for machine in pool.members:
            machine.shim.block([])

    wait_until_settled(pool.members)
    pool.rest()
    assert peer.cached.files() == writer.cached.files() == roots
    wait_for(lambda: {roots[path] for path in plain} <= peer.cached.copies(), what="the copies to count again")
    assert peer.read(changed) == plain[changed]


def test_a_restarted_node_syncs_what_it_finds_in_the_page_cache_before_it_sends_it(pool, writer, peer):
    path, _ = rested_file(pool)
    before = writer.cached.facts()[path]
    with with_fewest_syncs([writer], lambda: pool.shell(f"chmod 600 {path}")):
        writer.kill()
    writer.start(writer.program)
    wait_for(lambda: peer.cached.facts()[path] != before, what="the peer to get the change")
    assert writer.saved().facts()[path] != before


# --- failed fsyncs ----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("side", "script", "is_restarted"),
    [
        pytest.param("writer", "chmod 600 {0}", False, id="attributes"),
        pytest.param("writer", "chmod 600 {0}; mv {0} {0}-new", False, id="next commit"),
        pytest.param("peer", "mv {0} {0}-new", False, id="pushed name"),
        pytest.param("writer", "chmod 600 {0}", True, id="attributes, restarted"),
        pytest.param("peer", "mv {0} {0}-new", True, id="pushed name, restarted"),
    ],
)
def test_a_failed_fsync_of_names_costs_no_write_that_is_answered_later(pool, writer, peer, side, script, is_restarted):
    """Linux never writes the pages of a failed fsync, and SQLite ignores all of its log behind such a gap."""
    (path, _), machine = rested_file(pool), writer if side == "writer" else peer
    machine.shim.fail(errno.EIO, Scope.FILE if is_restarted else Scope.ONCE, "sync", "names.db-wal", 1)
    with suppress(subprocess.CalledProcessError):
        pool.shell(script.format(path))
    wait_for(lambda: machine.shim.has_struck)
    if is_restarted:
        machine.kill()
    machine.shim.lift()
    pool.restore_power()

    folder = pool.new_path()  # it is made at once, because the node's next checkpoint would close the gap
    wait_for(lambda: machine.ask("set", path=folder, settings={"copies": 2}, create=True))
    assert folder in machine.saved().facts()

    wait_until_settled(pool.members)
    later, content = wait_for(lambda: pool.put("safe"), tolerated=(RalnodeError, OSError), pause_seconds=1)
    assert [each.name for each in pool.members if content_in(each.saved(), later) != content] == []


def test_fsync_fails_and_nothing_is_sent_while_attributes_cannot_be_synced(pool, writer, peer):
    path, _ = rested_file(pool)
    writer.shim.fail(errno.EIO, Scope.DISK, "sync", "names.db-wal", 1)
    with pytest.raises(subprocess.CalledProcessError):
        pool.shell(f"chmod 600 {path}; sync {path}")
    wait_for(lambda: writer.status()["health"] != "healthy", what="the status to show the fault")
    assert not is_ahead(peer.cached.version_vector(), writer.saved().version_vector())
    writer.cut_power()
    writer.shim.lift()
    pool.restore_power()


def test_a_failed_fsync_of_the_index_costs_no_answered_block(pool, writer):
    erased, _ = pool.put()
    files = dict(pool.put() for _ in range(3))
    writer.shim.fail(errno.EIO, Scope.ONCE, "sync", "index.db-wal", 1)
    writer.ask("rm", path=erased, now=True)
    wait_for(lambda: writer.shim.has_struck)
    writer.kill()
    writer.shim.lift()
    pool.restore_power()
    pool.entrances.await_open()
    files |= dict(pool.put(size_bytes=size_bytes) for size_bytes in (1_100_000, 3000))

    for machine in pool.members:
        machine.cut_power()
    writer.start(writer.program)
    roots, blocks, copies = writer.cached.files(), writer.cached.blocks(), writer.cached.copies()
    for path, content in files.items():
        found, cids = assemble(roots[path], blocks)
        assert (found == content, cids - copies) == (True, set())
