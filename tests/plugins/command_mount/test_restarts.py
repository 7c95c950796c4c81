"""A mount outlives its node, and needs neither the room for a whole file nor the machines that hold its other leaves."""

import errno
import hashlib
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from mounting.clients import MIB, fails_with, opened, patched, wait_for_copies, write_synced
from mounting.mounts import Mount, needs_fuse
from pools.spawned_pool import Pool
from waits import wait_for

pytestmark = [pytest.mark.release, needs_fuse]


@pytest.fixture(scope="module")
def mount():
    with Pool() as pool:
        with Mount(pool.machine("solo").start()) as mount:
            yield mount
        assert "Traceback" not in mount.node.read_log(), mount.node.read_log()


@pytest.mark.parametrize("stop", ["stop", "kill"])
def test_a_large_write_and_an_open_reader_go_on_after_a_restart_of_the_node(mount, stop):
    """Another process writes: the new node would inherit a file of this one, and closing that waits for the node."""
    (mount / "read").write_bytes(old := os.urandom(2 * MIB))
    data, command = os.urandom(48 * MIB), ["dd", f"of={mount / stop}", "bs=1M", "iflag=fullblock", "status=none"]
    with (
        subprocess.Popen(command, stdin=subprocess.PIPE) as writer,
        opened(mount / "read", "rb") as reader,
        ThreadPoolExecutor() as threads,
    ):
        os.posix_fadvise(reader.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        writer.stdin.write(data[: 42 * MIB])  # more than may be on its way, so some leaves are staged and some are not
        getattr(mount.node, stop)()
        rest, read = threads.submit(writer.communicate, data[42 * MIB :]), threads.submit(reader.read)
        mount.node.start()
        rest.result()
        assert (writer.returncode, read.result()) == (0, old), mount.read_log()
    assert hashlib.sha256(mount.node.read(stop)).digest() == hashlib.sha256(data).digest()


def test_a_node_that_stays_away_fails_the_close_and_gets_the_change_when_it_is_back(mount):
    (mount / "file").write_bytes(b"old")
    with opened(mount / "file") as file:
        file.write(b"new")
        mount.node.kill()
        with fails_with(errno.EIO):
            file.close()
    mount.node.start()
    wait_for(lambda: mount.node.read("file") == b"new")
    assert "the node does not answer" in mount.read_log()


def test_a_file_larger_than_the_node_is_copied_and_then_edited_while_the_other_machine_is_off():
    with Pool() as pool:
        small, large = pool.machine("small"), pool.machine("large")
        small.config.write_text(small.config.read_text().replace("400 MB", "30 MB"))
        with Mount(small.start()) as mount:
            large.start()
            pool.settle(0)
            small.ask("set", path="films", settings={"copies": 1}, create=True)
            (mount / "films/film").write_bytes(data := os.urandom(70 * MIB))
            wait_for_copies(small, "films/film")
            assert large.read("films/film") == data
            large.stop()
            with opened(mount / "films/film") as file:
                write_synced(file, 5 * MIB, leaf := os.urandom(MIB))
                write_synced(file, 70 * MIB, b"appended")
                file.close()
            large.start()
            wait_for(lambda: large.ask("cid", path="films/film") == small.ask("cid", path="films/film"))
            assert large.read("films/film") == patched(data, 5 * MIB, leaf) + b"appended"
