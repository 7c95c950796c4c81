"""What the benchmarks of many files share: the files, a real node, Syncthing beside it, and what a step costs."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple
from xml.sax.saxutils import quoteattr

from measured import Measured, running
from pairs import Figure, sized

from ralnode.api import ClusterStatus, RalnodeError

sys.path.append(str(Path(__file__).parents[1] / "support"))
from pools.spawned_node import SOURCE, Ports, SpawnedNode
from waits import free_port

FILE_BYTES = 64
FILES_PER_FOLDER = 500
CAPACITY_BYTES = sized(30 << 30, 500 << 20)

NODE_CONFIG = """\
[node]
name = "{home.name}"
data_dir = "{home}/data"
capacity = "{capacity_bytes} B"
disk_floor = "64 MiB"
listen_host = "127.0.0.1"
transport_port = {ports.transport}
gossip_port = {ports.gossip}
page_port = {ports.page}
join_code = "{code}"
{setting}
[use]
discovery = ["static"]
gateway = []
"""
SYNCTHING_CONFIG = """\
<configuration version="36">
  <folder id="bench" path={path} fsWatcherEnabled="true" fsWatcherDelayS="10" rescanIntervalS="3600"/>
  <gui enabled="false"/>
  <options>
    <listenAddress>tcp://127.0.0.1:{port}</listenAddress>
    <globalAnnounceEnabled>false</globalAnnounceEnabled>
    <localAnnounceEnabled>false</localAnnounceEnabled>
    <relaysEnabled>false</relaysEnabled>
    <natEnabled>false</natEnabled>
    <stunKeepaliveStartS>0</stunKeepaliveStartS>
    <autoUpgradeIntervalH>0</autoUpgradeIntervalH>
    <urAccepted>-1</urAccepted>
    <crashReportingEnabled>false</crashReportingEnabled>
    <setLowPriority>false</setLowPriority>
  </options>
</configuration>
"""


class Cost(NamedTuple):
    cpu_seconds: float
    wall_seconds: float
    peak_mib: float

    def figures(self, what: str) -> list[Figure]:
        return [
            figure(f"{what}: CPU", self.cpu_seconds, "s"),
            figure(f"{what}: wall", self.wall_seconds, "s"),
            figure(f"{what}: peak memory", self.peak_mib, "MiB"),
        ]


class Node(SpawnedNode):
    """A node's folder and configuration, which outlast its processes."""

    def __init__(self, home: Path, code: str, setting: str, capacity_bytes: int = CAPACITY_BYTES) -> None:
        super().__init__(SOURCE, home, "run")
        self.code, self.ports = code, Ports()
        self.configure(
            NODE_CONFIG.format(home=home, ports=self.ports, code=code, setting=setting, capacity_bytes=capacity_bytes)
        )

    @contextmanager
    def run(self) -> Iterator[Measured]:
        """Run the node with an empty log. A large node may take as long as it needs to start and to stop."""
        self.log.write_text("")
        with self.launch().process as process:
            try:
                yield Measured(process, self.log, time.monotonic())
            finally:
                self.terminate()

    def status(self) -> ClusterStatus | None:
        try:
            return self.client.ask(ClusterStatus, "status")
        except RalnodeError:
            return None

    def holds(self, count: int, file_bytes: int = FILE_BYTES) -> bool:
        """Tell whether the node knows so many files, and has a copy of each in its own store."""
        if (status := self.status()) is None:
            return False
        me = next(node for node in status.nodes if node.is_me)
        return sum(entry.file_count for entry in status.entries) == count and me.copy_bytes >= count * file_bytes


def figure(what: str, value: float, unit: str, bar: float | None = None, detail: str = "") -> Figure:
    return Figure(what, value, unit, bar, at_least=False, detail=detail)


def path_of(number: int) -> str:
    return f"Camera/{number // FILES_PER_FOLDER:04}/IMG_{number:07}.jpg"


def write_file(top: Path, number: int, size_bytes: int) -> None:
    file = top / "files" / path_of(number)
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(os.urandom(size_bytes))


def warm_cache(top: Path) -> None:
    """Read every file, so that the program that runs first does not do so for the other."""
    for path in (top / "files").rglob("*.jpg"):
        path.read_bytes()


def cost_until(process: Measured, is_done: Callable[[], bool]) -> Cost:
    process.wait_until(is_done)
    wall_seconds = time.monotonic() - process.started_at
    process.wait_until_quiet()
    return Cost(process.cpu_seconds(), wall_seconds, process.peak_mib())


def syncthing_scan(top: Path, *, is_first: bool = True) -> Cost:
    """Start Syncthing on the files, and measure until it has scanned them. Unless it `is_first`, it has its index."""
    home, marker = top / "syncthing", top / "files" / ".stfolder"
    if is_first:
        keys = ["syncthing", "generate", f"--home={home}", "--no-default-folder", "--skip-port-probing"]
        subprocess.run(keys, check=True, capture_output=True)
        config = SYNCTHING_CONFIG.format(path=quoteattr(str(top / "files")), port=free_port())
        (home / "config.xml").write_text(config)
    else:
        marker.mkdir()
    serve = ["syncthing", "serve", f"--home={home}", "--no-browser", "--no-restart", "--no-upgrade"]
    with running(serve, home, {"STMONITORED": "yes"}) as process:  # else the work is done by a child
        cost = cost_until(process, lambda: "Completed initial scan" in process.log.read_text())
    shutil.rmtree(marker)
    return cost
