"""Builds shim.c, and steers it in a running process."""

import ctypes
import mmap
import subprocess
from contextlib import contextmanager
from enum import IntEnum
from pathlib import Path

_PORTS_MAX = 16
_NAME_BYTES = 96
HANG = -1
"""In place of an error number: the call waits until the fault is lifted, and then succeeds."""


class Disk(IntEnum):
    SOUND = 0
    WRITES_FAIL = 1
    ALL_FAILS = 2
    READ_ONLY = 3
    FULL = 4


class Scope(IntEnum):
    """What fails from the first failure on."""

    ONCE = 0
    FILE = 1
    DISK = 2


class _Control(ctypes.Structure):
    _fields_ = (
        ("ahead_seconds", ctypes.c_int64),
        ("disk", ctypes.c_int64),
        ("ports", ctypes.c_int64 * _PORTS_MAX),
        *((name, ctypes.c_int64) for name in ("error", "scope", "countdown", "is_traced", "is_journaled")),
        *((name, ctypes.c_int64) for name in ("holds_syncs", "held_count", "passed_count")),
        *((name, ctypes.c_char * _NAME_BYTES) for name in ("call", "file", "held_prefix")),
    )


def build(folder):
    """Compile the library into a folder, and return its path."""
    library, source = folder / "shim.so", Path(__file__).with_name("shim.c")
    subprocess.run(["cc", "-shared", "-fPIC", "-O1", "-U_FORTIFY_SOURCE", "-o", library, source, "-ldl"], check=True)
    return library


class Shim:
    """The faults of the processes that are started with `environment`. Changes take effect at once."""

    def __init__(self, file):
        self._file = file
        with file.open("a+b") as opened:
            opened.truncate(ctypes.sizeof(_Control))
            self._control = _Control.from_buffer(mmap.mmap(opened.fileno(), 0))

    def environment(self, library, data_folder=None):
        folder = {"CHAOS_FOLDER": str(data_folder)} if data_folder else {}
        return {"LD_PRELOAD": str(library), "CHAOS_CONTROL": str(self._file), **folder}

    @property
    def disk(self):
        return Disk(self._control.disk)

    @disk.setter
    def disk(self, state):
        self._control.disk = state

    def fail(self, error, scope=Scope.DISK, call="", file="", number=0):
        """Make the calls that can have this error fail with it: at once, or from the `number`th `call` on `file` on."""
        control = self._control
        control.scope, control.call, control.file, control.countdown = scope, call.encode(), file.encode(), number
        control.error = error

    def lift(self):
        """End what `fail` began."""
        self._control.error = 0

    @property
    def has_struck(self):
        """Whether the call that `fail` waits for has come."""
        return bool(self._control.error) and self._control.countdown <= 0

    @property
    def is_faulty(self):
        return bool(self._control.disk or self._control.error)

    @contextmanager
    def holding_syncs(self, prefix=""):
        """Make each fsync of the files whose names begin with `prefix` wait for `pass_syncs`, or for the context's end."""
        control = self._control
        control.held_prefix, control.passed_count = prefix.encode(), control.held_count
        control.holds_syncs = True
        try:
            yield
        finally:
            control.holds_syncs = False

    @property
    def waiting_sync_count(self):
        return self._control.held_count - self._control.passed_count

    def pass_syncs(self, count):
        """Let the fsyncs go on that have waited longest."""
        self._control.passed_count += count

    def record(self, *, calls=False, writes=False):
        """Choose what is appended to the files CHAOS_TRACE and CHAOS_JOURNAL."""
        self._control.is_traced, self._control.is_journaled = calls, writes

    def block(self, ports):
        """Let nothing get to these ports, and everything to all others."""
        self._control.ports[:] = [*ports, *[0] * (_PORTS_MAX - len(ports))]

    @property
    def ahead_seconds(self):
        return self._control.ahead_seconds

    @ahead_seconds.setter
    def ahead_seconds(self, seconds):
        self._control.ahead_seconds = seconds

    def pass_days(self, count):
        self._control.ahead_seconds += count * 86_400
