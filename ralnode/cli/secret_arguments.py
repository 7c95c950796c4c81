"""Join codes on the command line: they are passwords, and `ps` shows every user what a program was started with."""

from __future__ import annotations

import ctypes
import sys
from contextlib import suppress
from pathlib import Path
from typing import Final

_ARGUMENTS_FIELD: Final = 45
"""Of /proc/PID/stat, counted from behind the name: where the arguments begin in memory; the next is where they end."""


def taken(given: str) -> str:
    """The argument, no longer shown to others while this process runs; for `-` a line of standard input, which never was."""
    if given == "-":
        return sys.stdin.readline().strip()
    with suppress(OSError, ValueError, IndexError):  # no /proc: not Linux
        _blot_out(given.encode())
    return given


def _blot_out(secret: bytes) -> None:
    """The kernel reads the arguments from the process's own memory, so they can be written over there."""
    fields = Path("/proc/self/stat").read_text(encoding="utf-8", errors="replace").rpartition(")")[2].split()
    start, end = int(fields[_ARGUMENTS_FIELD]), int(fields[_ARGUMENTS_FIELD + 1])
    if 0 < start < end and (at := ctypes.string_at(start, end - start).find(secret)) >= 0:
        ctypes.memset(start + at, ord("x"), len(secret))
