"""Erasing in a pool with a machine of 0.5.0, which cannot delete expired blocks early."""

import pytest
from pools.spawned_pool import Pool
from releases.installed import V0_5, release


@pytest.mark.release
def test_an_erase_names_an_older_machine_and_leaves_it_working():
    with Pool() as pool:
        old, new = pool.machine("old").start(release(V0_5)), pool.machine("new").start()
        new.add("kept", b"kept")
        new.add("secret", b"secret")
        pool.settle(2)
        assert b"old runs an older ralnode" in new.run("rm", "--now", "--yes", "secret")
        assert b"old runs an older ralnode" in new.run("rm", "--trash", "--yes")
        assert b"That node runs an older ralnode" in new.run("--node", "old", "rm", "--trash", "--yes")
        assert b"the trash is empty" in old.run("--node", "new", "rm", "--trash", "--yes")
        assert old.read("kept") == b"kept"
