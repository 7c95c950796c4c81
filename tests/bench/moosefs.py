"""Debian's MooseFS as a drive that does our job: two copies, and a `close` that waits for the disks.

Each machine runs a chunk server, and the first also runs the master. Both fsync options are on. MooseFS gets the same
priority as ralnode, in place of the highest. It refuses loopback addresses, so the caller must enter `private_network`.
"""

from __future__ import annotations

import shutil
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager
from pathlib import Path

from drives import MACHINE_COUNT, Drive
from interop.tools import TOOLS, run
from measured import Measured, running
from mounted import Mounted, family, mounted
from slow_disk import SlowDisks
from waits import free_port

MOOSEFS = TOOLS / "moosefs"
"""Where packaging/bench unpacks the packages."""
_HOST = "10.78.0.1"
_COMMON_SETTINGS = {"WORKING_USER": "root", "WORKING_GROUP": "root", "NICE_LEVEL": 0, "DISABLE_OOM_KILLER": 0}


@contextmanager
def moosefs_drive(folder: Path) -> Iterator[Drive]:
    disks = SlowDisks(folder / "disks", MACHINE_COUNT)

    def mount_on(machine: int) -> AbstractContextManager[Mounted]:
        path = folder / f"mount{machine}" / "mnt"
        command = [str(MOOSEFS / "usr/bin/mfsmount"), str(path), "-f", "-H", _HOST, "-o", "mfsnice=0"]
        return mounted(command, path, master.process.pid, disks.variables[machine])

    def has_copies() -> bool:
        """Look at the first file only, since MooseFS writes both copies before it answers."""
        return "chunks with 2 copies" in run([MOOSEFS / "usr/bin/mfscheckfile", sample], text=True).stdout

    with ExitStack() as stack:
        master = stack.enter_context(_master(folder / "master", disks.variables[0]))
        pids = family(master.process.pid)
        for machine, variables in enumerate(disks.variables):
            pids.append(stack.enter_context(_chunk_server(folder / f"chunks{machine}", variables)).process.pid)
        mount = stack.enter_context(mount_on(0))
        # Each chunk server offers the whole of the same real disk.
        almost_all_bytes = (MACHINE_COUNT - 0.5) * shutil.disk_usage(folder).free
        master.wait_until(lambda: shutil.disk_usage(mount.path).free > almost_all_bytes, 0.1)
        (sample := mount.path / "sample").write_text("This file shows how many copies are made.")
        yield Drive(mount.path, [*pids, *mount.pids], disks, mount_on, has_copies)


def _master(home: Path, variables: Mapping[str, str]) -> AbstractContextManager[Measured]:
    home.mkdir()
    shutil.copy(MOOSEFS / "var/lib/mfs/metadata.mfs.empty", home / "metadata.mfs")
    (home / "exports").write_text(f"{_HOST} / rw,alldirs,admin,maproot=0:0\n")
    (home / "topology").touch()
    settings = {"CHANGELOG_SAVE_MODE": 2, "EXPORTS_FILENAME": home / "exports", "TOPOLOGY_FILENAME": home / "topology"}
    return _server("mfsmaster", home, settings, variables)


def _chunk_server(home: Path, variables: Mapping[str, str]) -> AbstractContextManager[Measured]:
    (home / "data").mkdir(parents=True)
    (home / "disks").write_text(f"{home}/data\n")
    settings = {
        "HDD_FSYNC_BEFORE_CLOSE": 1,
        "HDD_CONF_FILENAME": home / "disks",
        "MASTER_HOST": _HOST,
        "CSSERV_LISTEN_PORT": free_port(),
    }
    return _server("mfschunkserver", home, settings, variables)


@contextmanager
def _server(name: str, home: Path, settings: Mapping[str, object], variables: Mapping[str, str]) -> Iterator[Measured]:
    settings = {**_COMMON_SETTINGS, "DATA_PATH": home, **settings}
    (config := home / "config").write_text("".join(f"{key} = {value}\n" for key, value in settings.items()))
    with running([str(MOOSEFS / "usr/sbin" / name), "-f", "-c", str(config), "start"], home, variables) as server:
        server.wait_until(lambda: "initialized properly" in server.log.read_text(), 0.05)
        yield server
