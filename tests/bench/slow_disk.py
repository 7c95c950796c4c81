"""Gives each machine of a benchmark the slow fsyncs of a hard disk, and counts them. Seeks are not emulated.

An fsync waits for the earlier ones of its machine, then for its own delay, and then goes to the real disk. The library
slow_disk.c does this in any program that syncs through the C library, which excludes those written in Go.
"""

from __future__ import annotations

import ctypes
import mmap
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


class _Disk(ctypes.Structure):
    _fields_ = tuple((name, ctypes.c_int64) for name in ("delay_ns", "sync_count", "free_at_ns"))


class SlowDisks:
    """One disk for each machine. The disks are slow only within `delayed`, so that preparations take little time."""

    def __init__(self, folder: Path, machine_count: int) -> None:
        folder.mkdir(parents=True)
        library = folder / "slow_disk.so"
        subprocess.run(["cc", "-shared", "-fPIC", "-O1", "-o", library, Path(__file__).with_suffix(".c")], check=True)
        files = [folder / str(machine) for machine in range(machine_count)]
        self._disks = list(map(_create_disk, files))
        self.variables = [{"LD_PRELOAD": str(library), "SLOW_DISK": str(file)} for file in files]
        """What the processes of each machine need in their environment."""

    def sync_counts(self) -> list[int]:
        return [disk.sync_count for disk in self._disks]

    @contextmanager
    def delayed(self, delay_seconds: float) -> Iterator[None]:
        for disk in self._disks:
            disk.delay_ns = round(delay_seconds * 1e9)
        try:
            yield
        finally:
            for disk in self._disks:
                disk.delay_ns = 0


def _create_disk(path: Path) -> _Disk:
    path.write_bytes(bytes(_Disk()))
    with path.open("r+b") as file:
        return _Disk.from_buffer(mmap.mmap(file.fileno(), 0))
