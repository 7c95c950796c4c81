"""Gives one user read access to a tree through POSIX ACLs, and takes it away. For root.

`setfacl -R` is not used: it may be missing, follows a directory that is swapped for a link meanwhile, and widens the mask,
which opens private files to their group.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from ralnode.node.add.posix_acl import ACCESS, DEFAULT, GROUP, MASK, NAMED_USER, OTHER, OWNER, read_acl, write_acl
from ralnode.node.identity.held_folder import hold_folder
from ralnode.node.identity.identity import KEY_FILE

_KEY_NAMES: Final = (".ssh", ".gnupg", ".netrc", ".pgpass")
"""Their programs, like a node, refuse keys that another user may read."""


def grant_tree(folder: Path, uid: int) -> None:
    """Let a user read what is in a resolved folder, and what is created there. The caller tests the result."""
    for path, mode in _walk(folder):
        with suppress(OSError):  # read-only, or no ACLs
            if stat.S_ISDIR(mode):
                _grant(path, DEFAULT, uid, os.R_OK | os.X_OK)
                _grant(path, ACCESS, uid, os.R_OK | os.X_OK)
            elif not mode & stat.S_IROTH and not _is_private_key(path):
                _grant(path, ACCESS, uid, os.R_OK)


def revoke_tree(folder: Path, uid: int) -> None:
    """Remove a user's entries from all that is in a resolved folder. Raises OSError."""
    for path, mode in _walk(folder, is_granting=False):
        _revoke(path, ACCESS, uid)
        if stat.S_ISDIR(mode):
            _revoke(path, DEFAULT, uid)


def grant_entry(folder: Path, uid: int) -> None:
    """Let a user pass through a resolved folder without listing it. Raises OSError."""
    with hold_folder(folder) as held:
        _grant(held, ACCESS, uid, os.X_OK)


def revoke_entry(folder: Path, uid: int) -> None:
    """Undo `grant_entry`. Raises OSError."""
    with hold_folder(folder) as held:
        _revoke(held, ACCESS, uid)


def _walk(folder: Path, *, is_granting: bool = True) -> Iterator[tuple[Path, int]]:
    """Yield a held path and the mode of each directory and file.

    If it `is_granting`, it skips the places of keys and, in a user's folder, what belongs to others.
    """
    with hold_folder(folder) as held:
        owner = held.stat().st_uid if is_granting else 0
        for _, directories, files, parent in os.fwalk(f"{held}/."):
            for names in (directories, files) if is_granting else ():
                names[:] = [name for name in names if name not in _KEY_NAMES]
            if KEY_FILE in files and "node.json" in files:
                directories.clear()
                continue
            for name in (".", *files):
                with suppress(FileNotFoundError):
                    descriptor = os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=parent)
                    try:
                        status = os.fstat(descriptor)
                        if owner in (0, status.st_uid) and (name == "." or stat.S_ISREG(status.st_mode)):
                            yield Path(f"/proc/self/fd/{descriptor}"), status.st_mode
                    finally:
                        os.close(descriptor)


def _is_private_key(path: Path) -> bool:
    """Recognize a PEM key. sshd, for one, does not start once an ACL has changed the mode of its host keys."""
    with path.open("rb", buffering=0) as file:
        return b"PRIVATE KEY-----" in file.read(256)


def _grant(path: Path, kind: str, uid: int, rights: int) -> None:
    mode, old = path.stat().st_mode, read_acl(path, kind)
    if kind == DEFAULT and mode & (stat.S_IWOTH | stat.S_ISVTX):  # a default ACL takes the place of the umask
        mode &= ~0o022
    group = read_acl(path, ACCESS).get(GROUP, 7) & mode >> 3
    acl = old or {OWNER: mode >> 6 & 7, GROUP: group, OTHER: mode & 7}
    mask = acl.get(MASK, acl[GROUP])
    acl = {key: each if key in (OWNER, OTHER) else each & mask for key, each in acl.items()}
    acl |= {(NAMED_USER, uid): acl.get((NAMED_USER, uid), 0) | rights, MASK: mask | rights}
    if acl != old:
        write_acl(path, kind, acl)


def _revoke(path: Path, kind: str, uid: int) -> None:
    acl = read_acl(path, kind)
    if acl.pop((NAMED_USER, uid), None) is None:
        return
    if acl.keys() - {OWNER, GROUP, MASK, OTHER}:
        write_acl(path, kind, acl)
    elif kind == DEFAULT:
        os.removexattr(path, kind)
    else:
        acl[GROUP] &= acl.pop(MASK)
        write_acl(path, kind, acl)  # the kernel turns this back into a plain mode
