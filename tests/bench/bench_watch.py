"""Measures a watched folder with real node processes, beside Syncthing's first scan of the same files.

A first scan counts from the start of the process until it is quiet again. By then ralnode has stored a copy of every
file, and Syncthing has indexed them. Nothing leaves the loopback interface.
"""

from __future__ import annotations

import argparse
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path
from typing import NamedTuple
from xml.sax.saxutils import quoteattr

from measured import Measured, running
from pairs import Figure, report

from ralnode.api import ClusterStatus, RalnodeError
from ralnode.cliapi.node import NodeClient
from ralnode.cliapi.process import new_join_code, program
from ralnode_command_demo.processes import free_ports

FILE_BYTES = 64
PHOTO_BYTES = 3_000_000
FILES_PER_FOLDER = 500
NEW_FILES = 5
IDLE_SECONDS = 10
STARTUP_SECONDS = 12
"""By then a node has begun the checks that follow its start."""

NODE_CONFIG = """\
[node]
name = "{home.name}"
data_dir = "{home}/data"
capacity = "100 GiB"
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


class Node:
    """A node's folder and configuration, which outlast its processes."""

    def __init__(self, home: Path, code: str, setting: str) -> None:
        self.home, self.code, self.ports = home, code, free_ports(1)[0]
        self._config, self._socket = home / "ralnode.toml", home / "node.sock"
        home.mkdir()
        self._config.touch(0o600)
        self._config.write_text(NODE_CONFIG.format(home=home, ports=self.ports, code=code, setting=setting))

    def run(self) -> AbstractContextManager[Measured]:
        return running([*program(), "--config", str(self._config), "--socket", str(self._socket), "run"], self.home)

    def holds(self, count: int, file_bytes: int = FILE_BYTES) -> bool:
        """Tell whether the node knows so many files, and has a copy of each in its own store."""
        try:
            status = NodeClient([self._socket]).ask(ClusterStatus, "status")
        except RalnodeError:
            return False
        me = next(node for node in status.nodes if node.is_me)
        return sum(entry.file_count for entry in status.entries) == count and me.copy_bytes >= count * file_bytes


def figure(what: str, value: float, unit: str, bar: float | None = None, detail: str = "") -> Figure:
    return Figure(what, value, unit, bar, at_least=False, detail=detail)


def write_file(top: Path, number: int, size_bytes: int) -> None:
    folder = top / "files" / "Camera" / f"{number // FILES_PER_FOLDER:04}"
    folder.mkdir(parents=True, exist_ok=True)
    (folder / f"IMG_{number:07}.jpg").write_bytes(os.urandom(size_bytes))


def warm_cache(top: Path) -> None:
    """Read every file, so that the program that runs first does not do so for the other."""
    for path in (top / "files").rglob("*.jpg"):
        path.read_bytes()


def cost_until(process: Measured, is_done: Callable[[], bool]) -> Cost:
    process.wait_until(is_done)
    wall_seconds = time.monotonic() - process.started_at
    process.wait_until_quiet()
    return Cost(process.cpu_seconds(), wall_seconds, process.peak_mib())


def syncthing_scan(top: Path) -> Cost:
    home = top / "syncthing"
    keys = ["syncthing", "generate", f"--home={home}", "--no-default-folder", "--skip-port-probing"]
    subprocess.run(keys, check=True, capture_output=True)
    config = SYNCTHING_CONFIG.format(path=quoteattr(str(top / "files")), port=free_ports(1)[0].transport)
    (home / "config.xml").write_text(config)
    serve = ["syncthing", "serve", f"--home={home}", "--no-browser", "--no-restart", "--no-upgrade"]
    with running(serve, home, {"STMONITORED": "yes"}) as process:  # else the work is done by a child
        cost = cost_until(process, lambda: "Completed initial scan" in process.log.read_text())
    shutil.rmtree(top / "files" / ".stfolder")
    return cost


def first_scans(top: Path, count: int, file_bytes: int, bar: float | None) -> tuple[Node, list[Figure]]:
    """Make the files, and have both programs scan them in turn."""
    for number in range(count):
        write_file(top, number, file_bytes)
    node = Node(top / "first", new_join_code(), f'sources_dir = "{top / "files"}"')
    warm_cache(top)
    with node.run() as process:
        ours = cost_until(process, partial(node.holds, count, file_bytes))
    what = f"first scan of {count:,} files of {file_bytes:,} B"
    if not shutil.which("syncthing"):
        print("syncthing is not installed, so the first scan is compared with nothing", file=sys.stderr)
        return node, ours.figures(what)
    warm_cache(top)
    theirs = syncthing_scan(top)
    ratio = figure(f"{what}: CPU ÷ Syncthing's", ours.cpu_seconds / theirs.cpu_seconds, "×", bar)
    return node, [*ours.figures(what), *theirs.figures(f"{what}, Syncthing"), ratio]


def daily_use(top: Path, first: Node, count: int) -> list[Figure]:
    """Restart the node, let a second one copy everything, then write single files."""
    second = Node(top / "second", first.code, f'known_peers = ["127.0.0.1:{first.ports.transport}"]')
    cpu, delays = [], []
    with first.run() as watcher:
        watcher.wait_until(partial(first.holds, count))
        time.sleep(STARTUP_SECONDS)
        watcher.wait_until_quiet()
        figures = [figure("restart and rescan: CPU", watcher.cpu_seconds(), "s")]
        figures.append(figure("idle between rescans: CPU", 1000 * watcher.cpu_share(IDLE_SECONDS), "ms/s"))
        with second.run() as peer:
            figures += cost_until(peer, partial(second.holds, count)).figures("a second node copies everything")
            for number in range(count, count + NEW_FILES):
                cpu_before, began = watcher.cpu_seconds(), time.monotonic()
                write_file(top, number, FILE_BYTES)
                peer.wait_until(partial(second.holds, number + 1), 0.2)
                delays.append(time.monotonic() - began)
                watcher.wait_until_quiet()
                cpu.append(watcher.cpu_seconds() - cpu_before)
    for what, values, bar in (("CPU of the watching node", cpu, 0.1), ("until the second node has it", delays, 5)):
        spread = f"{min(values):.2f} to {max(values):.2f}"
        figures.append(figure(f"one new file: {what}", statistics.median(values), "s", bar, spread))
    return figures


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--files", type=int, default=100_000, help="files of 64 bytes (default: %(default)s)")
    parser.add_argument("--photos", type=int, default=300, help="files of 3 MB (default: %(default)s)")
    parser.add_argument("--json", action="store_true", help="print the figures as a list")
    arguments, figures = parser.parse_args(), []
    if min(arguments.files, arguments.photos) < 0:
        parser.error("a count cannot be negative; 0 leaves its rows out")
    if arguments.files:
        with tempfile.TemporaryDirectory() as top:
            node, figures = first_scans(Path(top), arguments.files, FILE_BYTES, 1)
            figures += daily_use(Path(top), node, arguments.files)
    if arguments.photos:
        with tempfile.TemporaryDirectory() as top:
            figures += first_scans(Path(top), arguments.photos, PHOTO_BYTES, None)[1]
    return report(figures)


if __name__ == "__main__":
    raise SystemExit(main())
