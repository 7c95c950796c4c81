"""`sync` and `add --move` count no rotten copy on a peer of 0.3.0, which cannot check its blocks on request."""

import os

import pytest
from disks.rotting import rot
from pools.spawned_pool import write_tree
from releases.installed import V0_3, release

from ralnode.api.limits import MIB

pytestmark = pytest.mark.release


def test_the_rotten_copies_of_an_older_peer_are_replaced_before_they_count(pool):
    new, old = pool.machine("new").start(), pool.machine("old").start(release(V0_3))
    moved, synced = os.urandom(2 * MIB), os.urandom(2 * MIB)
    new.add("safe", {"moved": moved, "synced": synced}, "--wait")
    new.run("set", "safe", "--sync")
    rot(old.data, moved[:MIB])
    rot(old.data, synced[:MIB])
    new.run("add", original := write_tree(new.folder / "in/camera", {"moved": moved}), "--move")
    new.add("again", synced, "--to", "safe")
    new.kill()
    assert not original.exists()
    assert (old.read("camera/moved"), old.read("safe/again")) == (moved, synced)
