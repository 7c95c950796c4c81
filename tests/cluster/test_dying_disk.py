"""A real node on a real file system, whose disk dies or is unplugged while the node is idle."""

import ctypes
import os
import subprocess
from contextlib import suppress
from pathlib import Path

import pytest
from disks.file_systems import Disks
from pools.spawned_pool import Pool
from pools.status_words import words_of
from waits import wait_for

from ralnode.api import RalnodeError

_PIDFD_OPEN = 434
_PROCESS_MADVISE, _MADV_PAGEOUT = 440, 21


@pytest.fixture
def node(tmp_path):
    """Yield a node with one file, whose data folder is a mount point."""
    with Disks(tmp_path) as disks, Pool() as pool:
        machine, disk = pool.machine("a"), disks.mount("ext4", 700 << 20)
        machine.data.mkdir()
        run("mount", "--bind", disk, machine.data)
        try:
            machine.start().add("letter", b"Dear Ann")
            yield machine
        finally:
            machine.kill()
            subprocess.run(["umount", "--lazy", machine.data], capture_output=True)


def run(*command):
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()


def cut_to_nothing(folder):
    """Shrink the device below a folder to no size at all."""
    device = run("findmnt", "-no", "SOURCE", folder)
    run("sync", "-f", folder)

    def cut():  # a write between the two steps makes the image grow again, and the disk is then merely broken
        os.truncate(run("losetup", "-nO", "BACK-FILE", device), 0)
        run("losetup", "--set-capacity", device)
        return int(Path("/sys/block", Path(device).name, "size").read_text()) == 0

    wait_for(cut)


def wal_indexes(pid):
    """Return the start, the end and whether it is locked, of each `-shm` file that a process has mapped."""
    found = []
    for after in Path(f"/proc/{pid}/smaps").read_text().split("VmFlags:")[1:]:
        lines = after.splitlines()
        if found and found[-1][2] is None:
            found[-1][2] = "lo" in lines[0].split()
        if len(lines) > 1 and lines[1].endswith("-shm"):
            found.append([*(int(each, 16) for each in lines[1].split()[0].split("-")), None])
    return found


def evict_wal_indexes(pid):
    """Do what the kernel does to an idle process when memory is short. It refuses locked pages."""
    handle = ctypes.CDLL(None).syscall(_PIDFD_OPEN, pid, 0)  # conda-forge's Python lacks os.pidfd_open
    assert handle >= 0
    for start, end, _ in wal_indexes(pid):
        ctypes.CDLL(None).syscall(
            _PROCESS_MADVISE, handle, (ctypes.c_size_t * 2)(start, end - start), 1, _MADV_PAGEOUT, 0
        )
    os.close(handle)


def try_requests(node):
    for command, params in (("cid", {"path": "letter"}), ("mv", {"old": "letter", "new": "note"}), ("verify", {})):
        with suppress(RalnodeError):
            node.client.command(command, params)


@pytest.mark.release(reason="it repeats with real nodes or commands what shorter tests check in CI")
def test_a_node_whose_disk_dies_while_it_is_idle_names_that_and_goes_on_answering(node):
    wait_for(lambda: all(is_locked for *_, is_locked in wal_indexes(node.process.pid)))
    assert len(wal_indexes(node.process.pid)) == 3
    cut_to_nothing(node.data)
    evict_wal_indexes(node.process.pid)
    wait_for(lambda: "disk has gone" in words_of(node.status()), explain=node.read_log)
    try_requests(node)
    assert "disk has gone" in words_of(node.status())
    assert "bug" not in node.read_log()


def test_a_node_whose_disk_is_unplugged_creates_nothing_in_the_mount_point(node):
    cut_to_nothing(node.data)
    run("umount", "--lazy", node.data)
    try_requests(node)
    assert node.attempt("add", node.config).returncode
    wait_for(lambda: "disk has gone" in words_of(node.status()), explain=node.read_log)
    node.stop()
    assert not list(node.data.iterdir())
    assert not any(words in node.read_log() for words in ("bug", "rebuild-index", "seemed damaged")), node.read_log()
