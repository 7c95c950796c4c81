"""What the benchmark of the mount shares with its peers: a mounted file system, and what some work on it costs."""

from __future__ import annotations

import re
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from measured import cpu_seconds, running
from pairs import seconds
from waits import wait_for

_REST_SECONDS = 0.2
_REST_CPU_SHARE = 0.05


class Cost(NamedTuple):
    wall_seconds: float
    mount_cpu_seconds: float
    server_cpu_seconds: float
    written_mib: float
    """What the mount and the server have sent to the disk."""

    @property
    def cpu_seconds(self) -> float:
        return self.mount_cpu_seconds + self.server_cpu_seconds

    def __str__(self) -> str:
        return f"CPU {self.mount_cpu_seconds:.3f} + {self.server_cpu_seconds:.3f} s in {self.wall_seconds:.2f} s"


def median(costs: Sequence[Cost]) -> Cost:
    return Cost(*map(statistics.median, zip(*costs, strict=True)))


@dataclass(frozen=True)
class Mounted:
    path: Path
    pids: Sequence[int]
    """The mount's process and its children."""
    server_pid: int

    def measure(self, work: Callable[[], object]) -> Cost:
        """Return the cost of some work. CPU and disk count until the mount and the server are at rest again."""
        before = self._totals_at_rest()
        wall_seconds = seconds(work)
        return Cost(wall_seconds, *(end - start for start, end in zip(before, self._totals_at_rest(), strict=True)))

    def peak_mib(self) -> float:
        return sum(_number(pid, "status", "VmHWM") for pid in self.pids) / 1024

    def file_system_type(self) -> str:
        return _file_system_type(self.path)

    def _totals_at_rest(self) -> tuple[float, float, float]:
        everyone = (*self.pids, self.server_pid)

        def is_at_rest() -> bool:
            before = sum(map(cpu_seconds, everyone))
            time.sleep(_REST_SECONDS)
            return sum(map(cpu_seconds, everyone)) - before < _REST_CPU_SHARE * _REST_SECONDS

        wait_for(is_at_rest, 900, "the mount and its server to come to rest", tolerated=(), pause_seconds=0)
        written_mib = sum(_number(pid, "io", "write_bytes") for pid in everyone) / 2**20
        return sum(map(cpu_seconds, self.pids)), cpu_seconds(self.server_pid), written_mib


@contextmanager
def mounted(
    arguments: Sequence[str], path: Path, server_pid: int, variables: Mapping[str, str] | None = None
) -> Iterator[Mounted]:
    """Run a program that mounts at `path`, with the folder above as its home."""
    path.mkdir(parents=True)
    try:
        with running(arguments, path.parent, variables) as process:
            process.wait_until(lambda: bool(_file_system_type(path)), 0.05)
            path.stat()  # this returns once the file system answers
            yield Mounted(path, family(process.process.pid), server_pid)
    finally:
        subprocess.run(["fusermount3", "-u", "-z", path], capture_output=True, check=False)


def _file_system_type(path: Path) -> str:
    """Return the type of the file system that is mounted at a path, or ""."""
    mounts = (line.split() for line in Path("/proc/self/mounts").read_text().splitlines())
    return next((fields[2] for fields in mounts if fields[1] == str(path)), "")


def family(pid: int) -> list[int]:
    """Return a process and its children."""
    children = []
    for each in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # it has ended
            if _number(int(each.name), "status", "PPid") == pid:
                children.append(int(each.name))
    return [pid, *children]


def _number(pid: int, file: str, name: str) -> int:
    return int(re.findall(rf"^{name}:\s*(\d+)", Path(f"/proc/{pid}/{file}").read_text(), re.MULTILINE)[0])
