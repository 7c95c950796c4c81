"""Emptying the trash asks every mount which files it has open."""

import asyncio
import os
import signal

import pytest
from mounting.clients import MIB, opened, versions, wait_for_content
from mounting.mounts import needs_fuse
from pools.home_nodes import Home
from waits import wait_for

from ralnode.api import UnavailableError
from ralnode.core.config import host
from ralnode_command_mount.node import open_files
from ralnode_command_mount.node.extension import MountExtension
from ralnode_command_mount.node.mount_processes import MountProcesses


@pytest.mark.parametrize("report_count", [0, 1, 2])
async def test_only_the_second_report_after_a_question_is_certainly_new(monkeypatch, report_count):
    monkeypatch.setattr(open_files, "_WAIT_SECONDS", 0.1)
    files = open_files.OpenFiles()
    files.note_connected("mount")
    files.note_report("mount", [b"closed"])
    for _ in range(report_count):
        asyncio.get_running_loop().call_soon(files.note_report, "mount", [b"open"])
    if report_count == 2:
        assert await files.wait_for_reports() == {b"open"}
        files.note_disconnected("mount")  # it may be about to reconnect
    with pytest.raises(UnavailableError):
        await files.wait_for_reports()


@pytest.mark.slow
async def test_a_mount_that_has_not_reconnected_after_a_restart_counts_until_it_ends(tmp_path, monkeypatch):
    monkeypatch.setattr(open_files, "_WAIT_SECONDS", 0.1)
    frozen = await asyncio.create_subprocess_exec("cat", stdin=asyncio.subprocess.PIPE)
    async with Home(tmp_path).node("a") as node:
        processes = MountProcesses(node.storage)
        await processes.remember(frozen.pid)
    async with Home(tmp_path).node("a") as node:
        (extension,) = (each for each in node.extensions if isinstance(each, MountExtension))
        await extension.start((), no_sources=False)
        questions = (extension.open_contents, open_files.OpenFiles(processes.running).wait_for_reports)
        for ask in questions:
            with pytest.raises(UnavailableError):
                await ask()
        frozen.kill()
        await frozen.wait()
        for ask in questions:
            assert not await ask()


@pytest.mark.slow
@pytest.mark.parametrize(("before", "after"), [("one", "two"), ("one", "one"), ("", "two"), ("one", "")])
async def test_the_processes_of_an_earlier_boot_are_no_mounts(tmp_path, monkeypatch, before, after):
    async with Home(tmp_path).node("a") as node:
        monkeypatch.setattr(host, "boot_id", lambda: before)
        earlier = MountProcesses(node.storage)
        await earlier.load()
        await earlier.remember(os.getpid())
        monkeypatch.setattr(host, "boot_id", lambda: after)
        for _ in range(2):
            later = MountProcesses(node.storage)
            await later.load()
            assert later.running() == (set() if (before, after) == ("one", "two") else {os.getpid()})
        monkeypatch.setattr(host, "boot_id", lambda: "three")
        last = MountProcesses(node.storage)
        await last.load()
        assert bool(last.running()) == (not after)


@pytest.mark.release
@needs_fuse
def test_emptying_the_trash_spares_an_expired_version_that_a_mount_has_open(home, name):
    path, node = f"{name}/file", home.here.node
    node.ask("set", path=name, settings={"keep_seconds": 0})
    old = os.urandom(3 * MIB)
    (home.here / path).write_bytes(old)
    (home.here / f"{name}/empty").touch()
    wait_for_content(home.there / path, old)

    def empty_trash():
        return home.there.node.run("rm", "--trash", "--yes").decode()

    with opened(home.here / path) as file:
        home.here.process.send_signal(signal.SIGSTOP)  # so that the version expires before it is pinned
        try:
            (home.there / path).write_bytes(b"new")
            wait_for(lambda: [each["size_bytes"] for each in versions(node, path)] == [3])
        finally:
            home.here.process.send_signal(signal.SIGCONT)
        wait_for(lambda: "attic has a deleted or replaced file open" in empty_trash())
        assert file.read() == old
    with opened(home.here / f"{name}/empty"), (home.here / f"{name}/new").open("wb"):
        wait_for(lambda: "Every machine has also deleted" in empty_trash())
    segments = [each for machine in (node, home.there.node) for each in machine.data.glob("segments/*.car")]
    wait_for(lambda: not any(old[500_000:500_100] in each.read_bytes() for each in segments if each.exists()))
