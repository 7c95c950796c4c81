"""Reads and writes POSIX ACLs, in the format of linux/posix_acl_xattr.h. Blocking."""

from __future__ import annotations

import errno
import os
import struct
from pathlib import Path
from typing import Final

Acl = dict[tuple[int, int], int]
"""Rights by tag and id."""

ACCESS: Final = "system.posix_acl_access"
DEFAULT: Final = "system.posix_acl_default"
NAMED_USER: Final = 2
OWNER, GROUP, MASK, OTHER = ((tag, 0xFFFFFFFF) for tag in (1, 4, 16, 32))
_HEADER: Final = struct.pack("<I", 2)
_ENTRY: Final = struct.Struct("<HHI")


def plain_mode(path: bytes, mode: int) -> int:
    """Return permission bits that are safe without the ACL: with one, `stat` shows its mask as the group's rights."""
    if not mode >> 3 & ~mode & 7:  # the group has no more than everybody
        return mode & 0o777
    try:
        return mode & (0o707 | read_acl(path, ACCESS).get(GROUP, 7) << 3)
    except OSError:
        return mode & 0o707


def read_acl(path: Path | bytes, kind: str) -> Acl:
    """Return an ACL; empty if there is none. Raises OSError."""
    try:
        data = os.getxattr(path, kind)
    except OSError as error:
        if error.errno in (errno.ENODATA, errno.ENOTSUP):
            return {}
        raise
    return {(tag, who): rights for tag, rights, who in _ENTRY.iter_unpack(data.removeprefix(_HEADER))}


def write_acl(path: Path, kind: str, acl: Acl) -> None:
    os.setxattr(path, kind, _HEADER + b"".join(_ENTRY.pack(tag, acl[tag, who], who) for tag, who in sorted(acl)))
