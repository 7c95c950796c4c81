"""Lets root work in the data folder of another user, such as the service. `DataDir` applies this to every command."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from ralnode.api import RefusedError


@contextmanager
def keeping_owner(folder: Path, *, has_node: bool) -> Iterator[None]:
    """Give root's new files in a folder to the folder's owner afterwards. If it `has_node`, that includes those which an
    earlier command has left. Any other folder may have been named by mistake.

    Raises RefusedError at once if the owner may have planted a link, through which root would write elsewhere.
    """
    owner = folder.stat() if os.geteuid() == 0 and folder.is_dir() else None
    if owner is None or owner.st_uid == 0:
        yield
        return
    spared = set()
    for path, _, found in _entries(folder):
        if not has_node:
            spared.add((path, found.st_ctime_ns))
        if _is_planted(found, owner.st_uid):
            raise RefusedError(
                f"{path} is a link, which root does not follow in another user's folder. Nothing was changed. "
                "Remove the link, or run this command as the folder's owner"
            )
    try:
        yield
    finally:
        for path, held, found in _entries(folder):
            is_own_file = stat.S_ISREG(found.st_mode) and found.st_nlink == 1
            if (
                found.st_uid == 0
                and (path, found.st_ctime_ns) not in spared
                and (is_own_file or stat.S_ISDIR(found.st_mode))
            ):
                with suppress(OSError):  # the disk has failed, which the node reports
                    os.chown(held, owner.st_uid, owner.st_gid)


def _is_planted(entry: os.stat_result, owner_uid: int) -> bool:
    """Tell whether an entry is a symbolic link that root has not made, or a further name of somebody else's file."""
    if stat.S_ISLNK(entry.st_mode):
        return entry.st_uid != 0
    return stat.S_ISREG(entry.st_mode) and entry.st_nlink > 1 and entry.st_uid != owner_uid


def _entries(folder: Path) -> Iterator[tuple[Path, str, os.stat_result]]:
    """Yield the path of each entry below a folder, a path that keeps leading to that very entry, and its status.

    No link is followed. An entry that vanishes or cannot be read is left out.
    """
    with suppress(OSError):
        for parent, folders, files, parent_descriptor in os.fwalk(folder.resolve()):
            for name in (*folders, *files):
                with suppress(OSError):
                    descriptor = os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=parent_descriptor)
                    try:
                        yield Path(parent, name), f"/proc/self/fd/{descriptor}", os.fstat(descriptor)
                    finally:
                        os.close(descriptor)
