"""The changes to this machine that both kinds of shares need: Samba's files, mount points and units."""

from __future__ import annotations

import fcntl
import os
import stat
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from ralnode.api import LocalError, UnavailableError
from ralnode.api.files import atomic_write
from ralnode_command_mount import guard
from ralnode_command_mount.smb import configuration, samba
from ralnode_command_mount.smb.places import Places


@contextmanager
def exclusive(places: Places) -> Iterator[None]:
    """Keep other `ralnode smb` commands waiting, and turn an OSError into a LocalError."""
    try:
        with ExitStack() as stack:
            descriptor = os.open(places.units_dir, os.O_RDONLY)
            stack.callback(os.close, descriptor)
            fcntl.flock(descriptor, fcntl.LOCK_EX)
            yield
    except OSError as error:
        raise LocalError(f"cannot change the shares: {error}") from None


def try_out(places: Places, main_text: str, shares_text: str) -> samba.Sections:
    """Return what Samba would make of these texts."""
    with tempfile.TemporaryDirectory(prefix="ralnode-smb-") as folder:
        main, shares = Path(folder, "smb.conf"), Path(folder, "ralnode.conf")
        replace_text(shares, shares_text)
        replace_text(main, configuration.with_include_of_other(main_text, places.shares_config, shares))
        return samba.read_sections(main, "the configuration with this share")


def remove_mount_point(mount_point: Path) -> None:
    with suppress(UnavailableError):  # without fuse3
        guard.release(mount_point)
    with suppress(OSError):  # a folder that still holds something stays
        mount_point.rmdir()
    with suppress(OSError):
        mount_point.parent.rmdir()


def read_text(path: Path) -> str:
    """Return a file's text with every byte preserved, or "" if there is no such file."""
    return path.read_bytes().decode("utf-8", "surrogateescape") if path.exists() else ""


def replace_text(path: Path, text: str) -> None:
    """Give a file this text atomically. Its owner, its mode and a symbolic link to it stay."""
    if text == read_text(path):
        return
    path = path.resolve()
    old = path.stat() if path.exists() else None
    atomic_write(path, text.encode("utf-8", "surrogateescape"), stat.S_IMODE(old.st_mode) if old else 0o644)
    if old:
        os.chown(path, old.st_uid, old.st_gid)
