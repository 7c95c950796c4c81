"""Counts the fsyncs that a small change waits for one after another, on three machines with two copies."""

import os

import pytest
from chaos.powered_pool import PoweredPool, needs_compiler, with_fewest_syncs
from mounting.mounts import needs_fuse
from pools.spawned_node import CURRENT

pytestmark = [needs_compiler, needs_fuse]

PATIENCE_SECONDS = (0.2, 0.4, 0.4, 0.7, 0.7, 2) * 5
"""One value for each attempt. A busy machine, or a pull that overtakes the push, can make a count too high. Nothing can
make it too low, so the lowest count is the number of fsyncs that the change itself needs.
"""
CHANGES = {
    "close": (2, lambda pool, _: pool.shell(f"tee {pool.new_path()} >/dev/null", os.urandom(4096))),
    "PUT of S3": (2, lambda pool, _: pool.put()),
    "PUT of WebDAV": (2, lambda pool, _: pool.entrances.write("webdav", pool.new_path(), os.urandom(4096))),
    "chmod": (0, lambda pool, path: (pool.mount / path).chmod(0o600)),
    "utime": (0, lambda pool, path: os.utime(pool.mount / path, (1, 1))),
    "rename": (1, lambda pool, path: (pool.mount / path).rename(pool.mount / pool.new_path())),
    "unlink": (0, lambda pool, path: (pool.mount / path).unlink()),
    "unlink after fsync": (1, lambda pool, path: pool.shell(f"sync {path}; rm {path}")),
}


@pytest.fixture(scope="module")
def pool():
    with PoweredPool(writer=CURRENT, second=CURRENT, third=CURRENT) as made:
        yield made


@pytest.mark.timeout(900)
@pytest.mark.parametrize("name", CHANGES)
def test_a_small_change_waits_for_only_the_fsyncs_that_its_promise_needs(pool, name):
    (needed_count, change), counts = CHANGES[name], []
    for seconds in PATIENCE_SECONDS:
        path = pool.new_path()
        pool.shell(f"tee {path} >/dev/null", os.urandom(4096))
        pool.rest()
        with with_fewest_syncs(pool.members, lambda path=path: change(pool, path), patience_seconds=seconds) as count:
            counts.append(count)
        if count <= needed_count:
            break
    assert min(counts) == needed_count
