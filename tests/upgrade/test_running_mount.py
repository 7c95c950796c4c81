"""Mounts of the last release and of today keep working, with their open files, while their node is upgraded."""

import errno
import os
import stat
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from mounting.clients import MIB, fails_with, lose_version, opened, patched, write_synced
from mounting.mounts import Mount, describe_tree, needs_fuse, wait_for_tree
from pools.spawned_node import CURRENT
from releases.installed import V0_7, release
from waits import wait_for

from ralnode import __version__

pytestmark = [pytest.mark.slow, pytest.mark.executable, pytest.mark.timeout(900), needs_fuse]


def use_every_request(folder):
    folder.mkdir()
    (folder / "draft").write_bytes(content := os.urandom(2 * MIB))
    (folder / "draft").rename(folder / "file")
    with opened(folder / "file") as file:
        write_synced(file, MIB, b"edited")
    os.setxattr(folder / "file", "user.colour", b"red")
    (folder / "file").chmod(0o640)
    (folder / "link").symlink_to("file")
    subprocess.run(["cp", folder / "file", folder / "gone"], check=True)
    assert (folder / "gone").read_bytes() == patched(content, MIB, b"edited")
    (folder / "gone").unlink()
    assert sorted(each.name for each in folder.iterdir()) == ["file", "link"]
    assert (folder / "link").read_bytes() == patched(content, MIB, b"edited")
    assert stat.S_IMODE((folder / "file").stat().st_mode) == 0o640
    assert os.statvfs(folder).f_bavail
    wait_for(lambda: list((folder.parent / ".snapshots").iterdir()))


@pytest.mark.parametrize(("commit", "version"), [(V0_7, "0.7.0")])
def test_mounts_and_their_open_files_outlast_the_upgrade_of_their_node(pool, commit, version):
    """Another process writes: the new node would inherit a file of this one, and closing that waits for the node."""
    machine = pool.machine("attic").start(release(commit))
    with Mount(machine, name="old") as old:
        machine.program = CURRENT
        with Mount(machine, name="new") as new:
            assert machine.status()["version"] == version
            use_every_request(new / "new mount, old node")
            (new / "read").write_bytes(stored := os.urandom(2 * MIB))
            with fails_with(errno.ENOSPC):
                os.setxattr(new / "read", "user.large", bytes(4096))
            data, command = os.urandom(48 * MIB), ["dd", f"of={old / 'written'}", "bs=1M", "iflag=fullblock"]
            with (
                subprocess.Popen(command, stdin=subprocess.PIPE) as writer,
                opened(old / "read", "rb") as reader,
                ThreadPoolExecutor() as threads,
            ):
                writer.stdin.write(data[: 42 * MIB])  # more than may be on its way, so the old node has staged some
                machine.stop()
                rest, read = threads.submit(writer.communicate, data[42 * MIB :]), threads.submit(reader.read)
                assert machine.start().status()["version"] == __version__
                rest.result()
                assert (writer.returncode, read.result() == stored) == (0, True), old.read_log()
            is_whole = (new / "written").read_bytes() == data
            assert is_whole
            use_every_request(folder := old / "old mount, new node")
            wait_for_tree(new / folder.name, describe_tree(folder))
            lost = lose_version(old, "read") / "read"
            with fails_with(errno.EIO):
                lost.read_bytes()
            machine.ask("large_attributes")
            (new / "tagged").touch()
            os.setxattr(new / "tagged", "user.large", bytes(4096))
            (old / "tagged").write_bytes(b"rewritten")
            assert (new / "tagged").read_bytes() == b"rewritten"
            assert os.getxattr(new / "tagged", "user.large") == bytes(4096)
            assert (old.stop(), new.stop()) == (0, 0)
    assert "Traceback" not in machine.read_log(), machine.read_log()
