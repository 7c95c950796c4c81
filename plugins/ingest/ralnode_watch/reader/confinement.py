"""This module confines a child process of the reader to one watched folder with chroot, and makes it run as that
folder's owner. server.py calls it once for each connection, and it cannot be undone.
"""

from __future__ import annotations

import ctypes
import errno
import os
import struct
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from ralnode.api import RefusedError
from ralnode.internal.system.grants import ReaderGrant

_LIBC: Final = ctypes.CDLL(None, use_errno=True)
_PR_SET_DUMPABLE: Final = 4
_PR_SET_KEEPCAPS: Final = 8
_PR_SET_NO_NEW_PRIVS: Final = 38
_CAPABILITY_VERSION_3: Final = 0x20080522
_CAP_DAC_READ_SEARCH: Final = 1 << 2
_UNIT_REMEDY: Final = (
    "Its systemd unit withholds a right that it needs. To restore the unit of this release, run: "
    "sudo systemctl revert ralnode-reader && sudo ralnode install && sudo systemctl restart ralnode-reader"
)


class ConfinementError(RefusedError):
    """A step of the confinement has failed. The process may still have root's rights, and must read nothing."""


def confine(folder: Path, grant: ReaderGrant) -> None:
    """Make a folder the root directory, and give up all rights but those of the grant. Needs root. Raises
    ConfinementError.
    """
    # From here on the folder's owner decides what a path such as /usr/lib holds, so nothing may be imported.
    sys.meta_path.clear()
    with _step("change its root directory"):
        os.chroot(folder)
        os.chdir("/")
    with _step(f"become {grant.user}"):
        _set_option(_PR_SET_NO_NEW_PRIVS, 1)
        _set_option(_PR_SET_KEEPCAPS, 1)
        os.setgroups(grant.groups)
        os.setresgid(grant.gid, grant.gid, grant.gid)
        os.setresuid(grant.uid, grant.uid, grant.uid)
    with _step("drop its capabilities"):
        kept = _CAP_DAC_READ_SEARCH if grant.overrides_permissions else 0
        header = ctypes.create_string_buffer(struct.pack("Ii", _CAPABILITY_VERSION_3, 0))
        sets = struct.pack("6I", kept, kept, 0, 0, 0, 0)  # effective, permitted, inheritable; twice
        _check(_LIBC.capset(header, sets))
        _set_option(_PR_SET_DUMPABLE, 0)  # the owner's other processes cannot attach to this one


@contextmanager
def _step(what: str) -> Iterator[None]:
    """Turn an OSError into a ConfinementError that names the step."""
    try:
        yield
    except OSError as error:
        failure = f"the reader cannot confine itself, because it cannot {what} ({error.strerror})"
        raise ConfinementError(f"{failure}. {_UNIT_REMEDY}" if error.errno == errno.EPERM else failure) from error


def _set_option(option: int, value: int) -> None:
    _check(_LIBC.prctl(option, *map(ctypes.c_ulong, (value, 0, 0, 0))))


def _check(result: int) -> None:
    if result:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
