"""`df` in a pool that has lost the room for its second copies, because a machine is off."""

import os
import shutil

import pytest
from mounting.mounts import Mount, needs_fuse
from pools.spawned_pool import Pool
from waits import wait_for

pytestmark = [pytest.mark.slow, needs_fuse]
MB = 1_000_000


def test_df_shows_the_room_that_writes_can_use_while_a_machine_is_off():
    with Pool() as pool:
        attic, nas, pi = (pool.machine(name) for name in ("attic", "nas", "pi"))
        pi.config.write_text(pi.config.read_text().replace("400 MB", "30 MB"))
        for machine in (attic, nas, pi):
            machine.start()
        pool.settle(0)
        attic.ask("set", path="vault", settings={"copies": 2}, create=True)
        with Mount(attic) as mount:
            wait_for(lambda: shutil.disk_usage(mount / "vault").free > 300 * MB)
            nas.kill()
            wait_for(lambda: shutil.disk_usage(mount / "vault").free < 30 * MB)
            assert shutil.disk_usage(mount.path).free > 300 * MB
            (mount / "clip").write_bytes(os.urandom(35 * MB))
