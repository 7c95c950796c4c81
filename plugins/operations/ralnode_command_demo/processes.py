"""Runs the nodes of `ralnode demo` as child processes on loopback.

It writes their configurations, starts and kills them, and makes sure that none outlives the demo.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import random
import secrets
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from ralnode.api import LocalError
from ralnode.cliapi.node import NodeClient
from ralnode.cliapi.process import new_join_code, program

NAMES: Final = ("attic", "cellar", "closet", "desk", "garage", "shed", "studio")
COPIES: Final = 2
SPARE: Final = 1.15
"""The factor of spare space after a node is lost, so that the demo shows repair and not scarcity."""

OWN_BYTES: Final = 24 << 20
"""The space that an empty store needs for its index and log."""

STOP_SECONDS_MAX: Final = 10.0
_PORTS: Final = range(20_000, 32_000)
_PR_SET_PDEATHSIG: Final = 1
_KEPT_VARIABLES: Final = frozenset({"RALNODE_PLUGINS", "RALNODE_PLUGINS_DIR"})

CONFIG: Final = """\
[node]
name = "{name}"
host = "{name}"                    # each stands for a machine
group = "{group}"
data_dir = "{data}"
{sources}capacity = "{capacity} B"
disk_floor = "64 MiB"
listen_host = "127.0.0.1"
transport_port = {transport}
gossip_port = {gossip}
page_port = {page}
known_peers = [{peers}]
join_code = "{code}"
repair_grace = "4s"                # minutes in real life: the demo cannot wait so long
repair_grace_last_copy = "2s"
[use]
gateway = []                       # they would all want port 8080
"""


@dataclass(frozen=True, slots=True)
class Ports:
    transport: int
    gossip: int
    page: int


class DemoNode:
    """One node's process. Its configuration, log and data are in `folder`."""

    def __init__(self, name: str, folder: Path, capacity_bytes: int, ports: Ports) -> None:
        self.name = name
        self.folder = folder
        self.capacity_bytes = capacity_bytes
        self.ports = ports
        self.is_gone = False
        self.client = NodeClient([folder / "node.sock"])
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def is_running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    @property
    def pid(self) -> int | None:
        return self._process.pid if self._process is not None else None

    def start(self, config: str) -> None:
        self.folder.mkdir(parents=True)
        file = self.folder / "ralnode.toml"
        file.touch(mode=0o600)
        file.write_text(config, encoding="utf-8")
        with (self.folder / "log").open("wb") as log:
            arguments = [*program(), "--config", str(file), "--socket", str(self.folder / "node.sock"), "run"]
            self._process = subprocess.Popen(
                arguments, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=_environment(self.folder), start_new_session=True,
                preexec_fn=_die_with_parent if sys.platform == "linux" else None,  # noqa: PLW1509 - see there
            )  # fmt: skip

    def kill(self) -> None:
        """Kill the node without warning, as a power cut would."""
        assert self._process is not None
        self.is_gone = True
        self._process.kill()
        self._process.wait()

    def retire(self) -> None:
        """Stop the node cleanly and for good."""
        self.is_gone = True
        self.ask_to_stop()
        self.await_stop()

    def ask_to_stop(self) -> None:
        if self._process is not None and self.is_running:
            self._process.send_signal(signal.SIGTERM)

    def await_stop(self) -> None:
        if self._process is None:
            return
        try:
            self._process.wait(STOP_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()

    def new_sign_in_link(self) -> str:
        """Return a link that signs one browser in to this node's page."""
        return str(self.client.command("page", {"action": "link"})["link"])

    def log_tail(self, lines: int = 8) -> str:
        """Return the last lines of the node's log, for an error message."""
        with contextlib.suppress(OSError):
            text = (self.folder / "log").read_text(encoding="utf-8", errors="replace")
            return "\n".join(f"  {self.name}: {line}" for line in text.splitlines()[-lines:])
        return ""


class DemoCluster:
    """The demo's nodes and temporary folder. As a context manager it leaves no process and no file behind."""

    def __init__(self, parent: Path | None) -> None:
        self.folder = Path(tempfile.mkdtemp(prefix="ralnode-demo-", dir=parent))
        self.files = self.folder / "made"
        """The folder in which the sample files are generated."""
        self.seeded = self.folder / "files"
        """The folder that the first node watches. It is empty until `seed` is called."""
        self.nodes: list[DemoNode] = []
        self._code = new_join_code()
        self._group = f"demo-{secrets.token_hex(4)}"

    @property
    def running(self) -> list[DemoNode]:
        return [node for node in self.nodes if not node.is_gone]

    @property
    def seeder(self) -> DemoNode:
        return self.nodes[0]

    def __enter__(self) -> DemoCluster:
        return self

    def __exit__(self, *exc_info: object) -> None:
        for each in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            signal.signal(each, signal.SIG_IGN)  # an impatient second Ctrl-C must not leave processes behind
        for node in self.nodes:
            node.ask_to_stop()
        for node in self.nodes:
            node.await_stop()
        shutil.rmtree(self.folder, ignore_errors=True)

    def start(self, capacities: Sequence[int]) -> None:
        """Start the first nodes. The very first, the seeder, watches `seeded`, and the others are given its address."""
        self.seeded.mkdir()
        self.join(capacities)

    def join(self, capacities: Sequence[int]) -> Sequence[DemoNode]:
        """Start one more node for each capacity, and return the new nodes."""
        new = []
        for capacity, ports in zip(capacities, free_ports(len(capacities)), strict=True):
            place = len(self.nodes)
            name = NAMES[place] if place < len(NAMES) else f"node-{place + 1}"
            new.append(DemoNode(name, self.folder / name, capacity, ports))
            self.nodes.append(new[-1])
        for node in new:
            is_seeder = node is self.seeder
            node.start(
                CONFIG.format(
                    name=node.name, group=self._group, data=node.folder / "data", capacity=node.capacity_bytes,
                    code=self._code, transport=node.ports.transport, gossip=node.ports.gossip, page=node.ports.page,
                    sources=f'sources_dir = "{self.seeded}"\n' if is_seeder else "",
                    peers="" if is_seeder else f'"127.0.0.1:{self.seeder.ports.transport}"',
                )
            )  # fmt: skip
        return new

    def seed(self) -> None:
        """Move the sample files into the seeder's watched folder."""
        for path in self.files.iterdir():
            path.rename(self.seeded / path.name)

    def check_room(self, size_bytes: int) -> None:
        """Raise LocalError if the disk has too little free space for a demo with this much data."""
        needed = size_bytes * (2 + COPIES) * 11 // 10 + 6 * OWN_BYTES + (256 << 20)
        free = shutil.disk_usage(self.folder).free
        if free < needed:
            raise LocalError(
                f"the demo needs about {needed >> 20:,} MiB in {self.folder.parent}, {free >> 20:,} MiB are free. Choose a "
                "smaller --size, or another place with --folder"
            )


def capacities(node_count: int, data_bytes: int) -> list[int]:
    """Return ascending node capacities that hold COPIES of all data even after any one node is lost."""
    least = OWN_BYTES + int(data_bytes * SPARE * COPIES / (node_count - 1))
    return [least * (20 + place) // 20 for place in range(node_count)]


def free_ports(count: int) -> list[Ports]:
    """Find free ports for `count` nodes. All are held at once, so that they differ."""
    with contextlib.ExitStack() as stack:

        def free(kind: int) -> int:
            return bind_somewhere(stack.enter_context(socket.socket(socket.AF_INET, kind)))

        tcp, udp = socket.SOCK_STREAM, socket.SOCK_DGRAM
        return [Ports(free(tcp), free(udp), free(tcp)) for _ in range(count)]


def bind_somewhere(to_bind: socket.socket) -> int:
    """Bind a socket and return its port. Ports below the ephemeral range are preferred, as no client will take them."""
    for port in random.sample(_PORTS, 50):
        with contextlib.suppress(OSError):
            to_bind.bind(("127.0.0.1", port))
            return port
    to_bind.bind(("127.0.0.1", 0))
    return int(to_bind.getsockname()[1])


def _environment(folder: Path) -> dict[str, str]:
    """Return a node's environment: without the user's ralnode settings except for plugins, and with state in
    `folder`.
    """
    removed = {key for key in os.environ if key.startswith(("RALNODE_", "XNODE_"))} - _KEPT_VARIABLES
    removed.add("STATE_DIRECTORY")
    return {**{key: value for key, value in os.environ.items() if key not in removed}, "XDG_STATE_HOME": str(folder)}


def _die_with_parent() -> None:
    """Make the child process end when the demo does, even if that is killed before it can clean up (prctl(2))."""
    ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGTERM)
