"""Which deletions through a mount may precede the disk and the second machine, and what a power cut then leaves."""

import os
import time
from functools import partial

import pytest
from chaos.powered_pool import NAMES, PoweredPool, content_in, needs_compiler, with_fewest_syncs
from mounting.mounts import Mount, needs_fuse
from pools.spawned_node import CURRENT
from waits import wait_for

pytestmark = [needs_compiler, needs_fuse, pytest.mark.slow]

WAITING = {
    "osync": "echo new | dd of={0} oflag=sync status=none; rm {0}",
    "fsync": "sync {0}; rm {0}",
    "fdatasync": "sync -d {0}; rm {0}",
    "renamed": "sync {0}; mv {0} {0}-new; rm {0}-new",
    "edited": "sync {0}; echo more >>{0}; mv {0} {0}-new; rm {0}-new",
    "second-mount": "sync {0}; rm ../second/{0}",
    "before-fsync": "rm {0}; sync plain",
    "before-write": "rm {0}; echo new >plain/new",
    "before-single-copy": "rm {0}; echo new >single/new",
}
"""The scripts that end only once their deletion is safe, by the name of its file."""


@pytest.fixture(scope="module")
def pool():
    with PoweredPool(writer=CURRENT, peer=CURRENT) as made:
        made.entrances.await_open()
        yield made


def put(pool, path):
    content = os.urandom(3000)
    pool.entrances.ask_s3("PUT", f"/{path}", content)
    return content


def names_at_the_answer(pool, script):
    """Return the paths that a power cut would leave on the writer, and those that the peer knows."""
    with with_fewest_syncs([pool.writer], partial(pool.shell, script), patience_seconds=0.05):
        return pool.peers[0].cached.facts().keys(), pool.writer.saved().facts().keys()


def test_only_the_deletion_of_an_unsynced_file_outside_sync_is_deferred(pool):
    for name in (*WAITING, "unsynced"):  # first, since a version that is written after any sync counts as synced
        put(pool, f"plain/{name}")
    put(pool, "safe/file")
    pool.writer.ask("set", path="single", settings={"copies": 1}, create=True)
    pool.writer.ask("set", path="plain/strict", settings={"sync": True}, create=True)
    pool.shell("mkdir plain/folder")
    scripts = {f"plain/{name}": script for name, script in WAITING.items()}
    with Mount(pool.writer, name="second"):
        for path, script in (scripts | {"safe/file": "rm {0}", "plain/strict": "rmdir {0}"}).items():
            for names in names_at_the_answer(pool, script.format(path)):
                assert not names & {path, f"{path}-new"}, script

    def is_deferred(script, path):
        pool.rest()
        with pool.writer.shim.holding_syncs(NAMES):
            pool.shell(f"{script} {path}")
            return path in pool.writer.saved().facts()

    assert is_deferred("rm", "plain/unsynced")
    assert is_deferred("rmdir", "plain/folder")
    wait_for(lambda: all("plain/folder" not in each.saved().facts() for each in pool.members), pause_seconds=0.5)


def test_a_file_that_a_power_cut_brings_back_has_its_blocks_on_both_machines():
    with PoweredPool(writer=CURRENT, peer=CURRENT) as pool:
        pool.entrances.await_open()
        pool.writer.ask("set", path="brief", settings={"keep_seconds": 0, "quota_bytes": 100_000}, create=True)
        content = put(pool, "brief/file")
        pool.shell("ls brief >/dev/null")
        pool.rest()
        with pool.writer.shim.holding_syncs(NAMES):
            pool.shell("rm brief/file")
            wait_for(lambda: pool.writer.shim.waiting_sync_count, what="the deletion to be written unasked")
            time.sleep(1.5)  # the time to do the wrong thing; a correct node passes with any value
            pool.writer.cut_power()
        for machine in pool.members:
            assert content_in(machine.cached, "brief/file") == content
            assert machine.cached.files()["brief/file"] in machine.cached.copies()
