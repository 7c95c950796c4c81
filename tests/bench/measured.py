"""Runs a process for a benchmark, and reads its CPU time and memory from /proc."""

from __future__ import annotations

import os
import re
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from pairs import sized

sys.path.append(str(Path(__file__).parents[1] / "support"))
from harness.cpu_time import cpu_seconds
from waits import wait_for

WAIT_SECONDS_MAX = sized(4 * 3600.0, 300.0)
QUIET_CPU_SHARE, QUIET_SECONDS = sized((0.025, 2), (0.25, 0.2))
POLL_SECONDS = sized(1.0, 0.1)


def written_bytes(pid: int) -> int:
    """Return what a process has sent to the disk since its start."""
    return int(re.findall(r"\nwrite_bytes: (\d+)", Path(f"/proc/{pid}/io").read_text())[0])


def node_pid(control_socket: Path) -> int:
    """Return the process that runs a node. With the one-file executable, it is a child of the one that was started."""
    credentials = struct.Struct("iII")
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(str(control_socket))
        return int(
            credentials.unpack(connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, credentials.size))[0]
        )


@dataclass(frozen=True)
class Measured:
    process: subprocess.Popen[bytes]
    log: Path
    started_at: float

    def cpu_seconds(self) -> float:
        return cpu_seconds(self.process.pid)

    def peak_mib(self) -> float:
        return int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{self.process.pid}/status").read_text())[0]) / 1024

    def reset_peak(self) -> None:
        Path(f"/proc/{self.process.pid}/clear_refs").write_text("5")

    def written_mib(self) -> float:
        return written_bytes(self.process.pid) / 2**20

    def wait_until(self, condition: Callable[[], bool], pause_seconds: float = POLL_SECONDS) -> None:
        def explain() -> str:
            return f"{self.process.args!r} has ended or hangs:\n{self.log.read_text()[-2000:]}"

        def check() -> bool:
            is_met = condition()
            assert is_met or self.process.poll() is None, explain()
            return is_met

        wait_for(check, WAIT_SECONDS_MAX, explain=explain, tolerated=(), pause_seconds=pause_seconds)

    def cpu_share(self, seconds: float) -> float:
        """Wait so long, and return the share of a core that the process has used meanwhile."""
        before = self.cpu_seconds()
        time.sleep(seconds)
        return (self.cpu_seconds() - before) / seconds

    def wait_until_quiet(self) -> None:
        self.wait_until(lambda: self.cpu_share(QUIET_SECONDS) < QUIET_CPU_SHARE, 0)


@contextmanager
def running(arguments: Sequence[str], home: Path, variables: Mapping[str, str] | None = None) -> Iterator[Measured]:
    """Run a program with its own home and none of the caller's settings."""
    environment = {"PATH": os.environ["PATH"], "HOME": str(home), **(variables or {})}
    with (
        (home / "log").open("wb") as log,
        subprocess.Popen(arguments, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment) as process,
    ):
        try:
            yield Measured(process, home / "log", time.monotonic())
        finally:
            process.terminate()
