"""Mounts and unmounts a FUSE file system with `fusermount3`, which lets ordinary users do so."""

from __future__ import annotations

import errno
import os
import socket
import subprocess
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from ralnode.api import LocalError, RefusedError
from ralnode.cli.system import find_fusermount
from ralnode.cliapi import process

_APPARMOR_PROFILE: Final = Path("/etc/apparmor.d/fusermount3")


def prepare_mount_point(folder: Path) -> None:
    """Create a mount point if needed, clear a dead mount, and check that it is empty. Raise RefusedError or LocalError."""
    try:
        with suppress(FileExistsError):  # since Python 3.14, exist_ok hides the error of a dead mount
            folder.mkdir(parents=True)
        is_empty = next(folder.iterdir(), None) is None
    except OSError as error:
        if error.errno != errno.ENOTCONN:
            raise LocalError(f"cannot use {folder}: {error.strerror}. Nothing was changed") from None
        unmount(folder)  # the previous mount was killed
        is_empty = True
    if os.path.ismount(folder) or not is_empty:
        raise RefusedError(f"{folder} is in use: choose an empty folder. Nothing was changed")


def mount(folder: Path, options: Sequence[str]) -> int:
    """Mount at a folder, and return the descriptor from which its requests are read. Raise LocalError."""
    ours, theirs = socket.socketpair()
    with ours:
        with theirs:
            environment = process.environment() | {"_FUSE_COMMFD": str(theirs.fileno())}
            command = [find_fusermount(), "-o", ",".join(options), "--", str(folder)]
            done = subprocess.run(
                command, env=environment, pass_fds=[theirs.fileno()], capture_output=True, text=True, check=False
            )
        descriptors = socket.recv_fds(ours, 1, 1)[1] if done.returncode == 0 else []
    if not descriptors:
        raise LocalError(f"cannot mount the pool at {folder}: {_explain(done.stderr.strip())}")
    os.set_inheritable(descriptors[0], False)
    return descriptors[0]


def mount_placeholder(folder: Path) -> None:
    """Leave a mount without a process at a folder. Every access to it fails, also for root. Raise LocalError."""
    os.close(mount(folder, ["fsname=ralnode", "subtype=ralnode", "nosuid", "nodev", "ro"]))


def is_dead_mount(folder: Path) -> bool:
    """Tell whether a folder has a placeholder, or a mount whose process was killed."""
    try:
        os.statvfs(folder)  # unlike `stat`, this is never answered from the kernel's cache
    except OSError as error:
        return error.errno == errno.ENOTCONN
    return False


def _explain(refusal: str) -> str:
    if "mount failed: Permission denied" in refusal and _APPARMOR_PROFILE.exists():
        return (
            f"{refusal}. AppArmor lets fusermount3 mount only in some places, also for root. Choose a folder below "
            "/mnt, /media or your home folder, or allow this one in /etc/apparmor.d/local/fusermount3"
        )
    return refusal or "fusermount3 does not say why"


def unmount(folder: Path) -> None:
    """Unmount lazily, which works even while programs have files open there. It does nothing if nothing is mounted."""
    process.run([find_fusermount(), "-u", "-z", folder])
