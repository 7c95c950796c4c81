"""Finds out which program waits for a request, and whether it has been killed.

The kernel cannot end a killed program before it has the answer. Its INTERRUPT request does not help: it is sent for every
signal, although programs do not expect EINTR from a file, and only once, so a later `kill -9` would go unnoticed.
"""

from __future__ import annotations

import os
import signal
from pathlib import Path
from typing import Final

_KILLED_FLAG: Final = 0x400
"""The kernel's PF_SIGNALED. A thread has this flag while it closes its files after a fatal signal."""
_SIGKILL_MASK: Final = 1 << (signal.SIGKILL - 1)
"""The kernel makes SIGKILL pending in every thread of a process that gets a fatal signal."""
_FLAGS_FIELD, _PENDING_FIELD = 6, 28
"""The positions of `flags` and `signal` among the fields that follow the name in proc_pid_stat(5)."""


def is_killed(thread_id: int) -> bool:
    """Tell whether a thread has got a fatal signal. Return False for a thread that this process cannot see."""
    try:
        fields = Path(f"/proc/{thread_id}/task/{thread_id}/stat").read_bytes().rpartition(b")")[2].split()
        return bool(int(fields[_FLAGS_FIELD]) & _KILLED_FLAG or int(fields[_PENDING_FIELD]) & _SIGKILL_MASK)
    except OSError, ValueError, IndexError:
        return False


def is_same_process(thread_id: int, other_id: int) -> bool:
    """Tell whether two threads belong to one process. Two threads count as strangers once either has ended."""
    return thread_id == other_id or os.access(f"/proc/{thread_id}/task/{other_id}", os.F_OK)


def is_samba(thread_id: int) -> bool:
    """Tell whether a thread is named as smbd's processes are. Any program can take that name, so it must grant nothing."""
    return program_name(thread_id).startswith(b"smbd")


def program_name(thread_id: int) -> bytes:
    """Return the name that `ps` shows for a thread, or nothing if this process cannot see it. This never waits."""
    try:
        return Path(f"/proc/{thread_id}/comm").read_bytes().rstrip(b"\n")
    except OSError:
        return b""
