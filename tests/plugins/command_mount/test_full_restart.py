"""A file that is open in a mount outlasts restarts of its node on a disk that another program has filled."""

import os
import random
import signal
import subprocess
import sys

import pytest
from disks.file_systems import Disks
from mounting.clients import MIB
from mounting.mounts import Mount, needs_fuse
from pools.spawned_pool import Pool

pytestmark = [pytest.mark.slow, needs_fuse]

FLOOR_BYTES = 64 * MIB
WRITER = """
import os, random, sys
file = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT)
os.write(file, random.Random(1).randbytes(20 << 20))
input("written\\n")
os.close(file)
"""
"""The file is open in a process of its own, because a node that the test starts must not inherit it."""


def fill_to_below_the_floor(disk):
    space = os.statvfs(disk)
    with (disk / "filler").open("wb") as filler:
        os.posix_fallocate(filler.fileno(), 0, space.f_bavail * space.f_frsize - FLOOR_BYTES + 4 * MIB)


def test_an_open_file_outlasts_two_restarts_on_a_disk_below_its_floor(tmp_path):
    with Disks(tmp_path) as disks, Pool() as pool:
        disk, node = disks.mount("ext4"), pool.machine("solo")
        node.config.write_text(node.config.read_text().replace(str(node.data), str(disk / "data")))
        with Mount(node.start()) as mount:
            command = [sys.executable, "-c", WRITER, mount / "film"]
            with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as writer:
                try:
                    assert writer.stdout.readline()
                    node.wait_for(lambda: node.status()["nodes"][0]["used_bytes"] > 16 * MIB)
                    fill_to_below_the_floor(disk)
                    mount.process.send_signal(signal.SIGSTOP)  # the mount misses the first of the two new runs
                    node.stop()
                    node.start().stop()
                    node.start()
                finally:
                    mount.process.send_signal(signal.SIGCONT)
                    (disk / "filler").unlink(missing_ok=True)
                    writer.communicate(b"\n")
            assert writer.returncode == 0, mount.read_log()
        assert node.read("film") == random.Random(1).randbytes(20 * MIB)
