"""This module confines a child process of the reader to one watched folder with chroot, and makes it run as that
folder's owner. server.py calls it once for each connection, and it cannot be undone.
"""

from __future__ import annotations

import ctypes
import os
import struct
import sys
from pathlib import Path
from typing import Final

from ralnode.internal.grants import Grant

_LIBC: Final = ctypes.CDLL(None, use_errno=True)
_PR_SET_DUMPABLE: Final = 4
_PR_SET_KEEPCAPS: Final = 8
_PR_SET_NO_NEW_PRIVS: Final = 38
_CAPABILITY_VERSION_3: Final = 0x20080522
_CAP_DAC_READ_SEARCH: Final = 1 << 2


def confine(folder: Path, grant: Grant) -> None:
    """Make a folder the root directory, and give up all rights but those of the grant. Needs root. Raises OSError."""
    # From here on the folder's owner decides what a path such as /usr/lib holds, so nothing may be imported.
    sys.meta_path.clear()
    os.chroot(folder)
    os.chdir("/")
    _set_option(_PR_SET_NO_NEW_PRIVS, 1)
    _set_option(_PR_SET_KEEPCAPS, 1)
    os.setgroups(grant.groups)
    os.setresgid(grant.gid, grant.gid, grant.gid)
    os.setresuid(grant.uid, grant.uid, grant.uid)
    kept = _CAP_DAC_READ_SEARCH if grant.overrides_permissions else 0
    header = ctypes.create_string_buffer(struct.pack("Ii", _CAPABILITY_VERSION_3, 0))
    _check(_LIBC.capset(header, struct.pack("6I", kept, kept, 0, 0, 0, 0)))  # effective, permitted, inheritable; twice
    _set_option(_PR_SET_DUMPABLE, 0)  # the owner's other processes cannot attach to this one


def _set_option(option: int, value: int) -> None:
    _check(_LIBC.prctl(option, *map(ctypes.c_ulong, (value, 0, 0, 0))))


def _check(result: int) -> None:
    if result:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
