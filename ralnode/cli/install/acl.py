"""Gives one user read access to a tree through POSIX ACLs, and takes it away. For root.

`setfacl -R` is not used: it may be missing, follows a directory that is swapped for a link meanwhile, and widens the mask,
which opens private files to their group. The format is that of linux/posix_acl_xattr.h.
"""

from __future__ import annotations

import errno
import os
import stat
import struct
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from ralnode.node.identity.held_folder import hold_folder
from ralnode.node.identity.identity import KEY_FILE

Acl = dict[tuple[int, int], int]
"""Rights by tag and id."""

_ACCESS: Final = "system.posix_acl_access"
_DEFAULT: Final = "system.posix_acl_default"
_HEADER: Final = struct.pack("<I", 2)
_ENTRY: Final = struct.Struct("<HHI")
_NAMED_USER: Final = 2
_OWNER, _GROUP, _MASK, _OTHER = ((tag, 0xFFFFFFFF) for tag in (1, 4, 16, 32))
_KEY_FOLDERS: Final = (".ssh", ".gnupg")
"""Their programs, like a node, refuse keys that another user may read."""


def grant_tree(folder: Path, uid: int) -> None:
    """Let a user read what is in a resolved folder, and what is created there. The caller tests the result."""
    for path, mode in _walk(folder):
        with suppress(OSError):  # read-only, or no ACLs
            if stat.S_ISDIR(mode):
                _grant(path, _DEFAULT, uid, os.R_OK | os.X_OK)
                _grant(path, _ACCESS, uid, os.R_OK | os.X_OK)
            elif not mode & stat.S_IROTH:
                _grant(path, _ACCESS, uid, os.R_OK)


def revoke_tree(folder: Path, uid: int) -> None:
    """Remove a user's entries from all that is in a resolved folder. Raises OSError."""
    for path, mode in _walk(folder, skips_others=False):
        _revoke(path, _ACCESS, uid)
        if stat.S_ISDIR(mode):
            _revoke(path, _DEFAULT, uid)


def grant_entry(folder: Path, uid: int) -> None:
    """Let a user pass through a resolved folder without listing it. Raises OSError."""
    with hold_folder(folder) as held:
        _grant(held, _ACCESS, uid, os.X_OK)


def revoke_entry(folder: Path, uid: int) -> None:
    """Undo `grant_entry`. Raises OSError."""
    with hold_folder(folder) as held:
        _revoke(held, _ACCESS, uid)


def _walk(folder: Path, *, skips_others: bool = True) -> Iterator[tuple[Path, int]]:
    """Yield a held path and the mode of each directory and file. `skips_others`: in a user's folder, only that user's."""
    with hold_folder(folder) as held:
        owner = held.stat().st_uid if skips_others else 0
        for _, directories, files, parent in os.fwalk(f"{held}/."):
            directories[:] = [name for name in directories if name not in _KEY_FOLDERS]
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


def _grant(path: Path, kind: str, uid: int, rights: int) -> None:
    mode, old = path.stat().st_mode, _read(path, kind)
    group = _read(path, _ACCESS).get(_GROUP, 7) & mode >> 3
    acl = old or {_OWNER: mode >> 6 & 7, _GROUP: group, _OTHER: mode & 7}
    mask = acl.get(_MASK, acl[_GROUP])
    acl = {key: each if key in (_OWNER, _OTHER) else each & mask for key, each in acl.items()}
    acl |= {(_NAMED_USER, uid): acl.get((_NAMED_USER, uid), 0) | rights, _MASK: mask | rights}
    if acl != old:
        _write(path, kind, acl)


def _revoke(path: Path, kind: str, uid: int) -> None:
    acl = _read(path, kind)
    if acl.pop((_NAMED_USER, uid), None) is None:
        return
    if acl.keys() - {_OWNER, _GROUP, _MASK, _OTHER}:
        _write(path, kind, acl)
    elif kind == _DEFAULT:
        os.removexattr(path, kind)
    else:
        acl[_GROUP] &= acl.pop(_MASK)
        _write(path, kind, acl)  # the kernel turns this back into a plain mode


def _read(path: Path, kind: str) -> Acl:
    try:
        data = os.getxattr(path, kind)
    except OSError as error:
        if error.errno in (errno.ENODATA, errno.ENOTSUP):
            return {}
        raise
    return {(tag, who): rights for tag, rights, who in _ENTRY.iter_unpack(data.removeprefix(_HEADER))}


def _write(path: Path, kind: str, acl: Acl) -> None:
    os.setxattr(path, kind, _HEADER + b"".join(_ENTRY.pack(tag, acl[tag, who], who) for tag, who in sorted(acl)))
