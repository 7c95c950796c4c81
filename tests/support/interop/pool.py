"""Real nodes as processes, each with a gateway on loopback; one brings the files and leaves for good."""

from __future__ import annotations

import json
import secrets
import shutil
from collections.abc import Sequence
from pathlib import Path
from types import TracebackType
from typing import Any

from pools.spawned_node import SOURCE, Ports, SpawnedNode, end_all
from waits import LIMIT_SECONDS, free_port, wait_for

from interop.content import FILM_BYTES, Content
from interop.tools import run
from ralnode.api import RalnodeError
from ralnode.cli.client import NodeClient
from ralnode.identity.join_code import JoinCode

CAPACITY_BYTES = 90_000_000
NAMES = ("attic", "cellar", "closet", "desk")
CONFIG = """\
[node]
name = "{name}"
group = "{group}"
data_dir = "{data}"
{sources}capacity = "{capacity} B"
disk_floor = "64 MiB"
listen_host = "127.0.0.1"
transport_port = {ports.transport}
gossip_port = {ports.gossip}
page_port = {ports.page}
known_peers = [{peers}]
join_code = "{code}"
repair_grace = "4s"
repair_grace_last_copy = "2s"
[use]
discovery = ["static"]
ui = []
{gateway}
"""
GATEWAY = """\
gateway = ["ipfs"]
[gateway.ipfs]
port = {port}
"""


class Pool:
    """`nodes` are those that stay."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.nodes: list[SpawnedNode] = []
        self._donor: SpawnedNode | None = None
        self.gateways: list[str] = []
        self.roots: dict[str, str] = {}
        """Name -> CID."""
        self._code = JoinCode(secrets.token_bytes(32)).encode()
        self._group = f"interop-{secrets.token_hex(4)}"

    def __enter__(self) -> Pool:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        end_all(self.nodes)

    def client(self, place: int = 0) -> NodeClient:
        return self.nodes[place].client

    def run(self, *arguments: str | Path, place: int = 0) -> str:
        """A command of ours at one of the nodes."""
        return str(run([*SOURCE, "--socket", self.nodes[place].socket, *arguments]).stdout.decode())

    def status(self, place: int = 0) -> Any:
        return self.client(place).command("status")

    def take_over(self, content: Content) -> None:
        """A fifth node offers `content` by reference; the four copy it; then it is killed and its files are as good as gone."""
        assert CAPACITY_BYTES < FILM_BYTES
        shelf = self.folder / "shelf"
        shelf.mkdir()
        donor = self._donor = SpawnedNode(SOURCE, self.folder / "donor", "run")
        self.nodes = [SpawnedNode(SOURCE, self.folder / name, "run") for name in NAMES]
        first_ports = Ports()
        for node in [donor, *self.nodes]:
            port, ports = free_port(), first_ports if node is donor else Ports()
            if node is not donor:
                self.gateways.append(f"http://127.0.0.1:{port}")
            node.configure(
                CONFIG.format(
                    name=node.name, group=self._group, data=node.folder / "data", ports=ports, code=self._code,
                    capacity=60_000_000 if node is donor else CAPACITY_BYTES,
                    sources=f'sources_dir = "{shelf}"\n' if node is donor else "",
                    peers="" if node is donor else f'"127.0.0.1:{first_ports.transport}"',
                    gateway="gateway = []" if node is donor else GATEWAY.format(port=port),
                )
            )  # fmt: skip
            node.launch()
        try:
            self._wait(
                lambda: len(self.status()["nodes"]) == len(NAMES) + 1, LIMIT_SECONDS, "the nodes find each other"
            )
            for path in content.folder.iterdir():  # its own are links: nothing is there twice
                (shutil.copytree if path.is_dir() else shutil.copy)(path, shelf / path.name)
            count = len(list(shelf.iterdir()))
            self._wait(lambda: self._has_copies(count), LIMIT_SECONDS, "two copies of everything")
        finally:
            donor.kill()
        self._wait(
            lambda: self._has_lost_one() and self._has_copies(count), LIMIT_SECONDS, "two copies without the donor's"
        )
        shutil.rmtree(shelf)
        names = [entry["name"] for entry in self.status()["entries"]]
        self.roots = {name: self.client().command("cid", {"path": name})["cid"] for name in names}

    def _has_lost_one(self) -> bool:
        """Tell whether the donor counts as gone. While it is only suspected, gateways still name it as a provider."""
        states = [node["liveness"] for node in self.status()["nodes"]]
        return states.count("alive") == len(self.nodes) and "suspect" not in states

    def _has_copies(self, count: int) -> bool:
        """Whether live nodes own two copies of every block (what the donor links to does not count)."""
        entries = self.status()["entries"]
        return len(entries) == count and all(entry["health"] in ("healthy", "full") for entry in entries)

    def _wait(self, condition: Any, seconds: float, what: str) -> None:
        """The waits are long, and a status of thousands of files is costly, so the pauses are long too."""
        wait_for(condition, seconds, what, explain=self._log_tails, tolerated=(OSError, RalnodeError), pause_seconds=1)

    def _log_tails(self) -> str:
        everybody = [self._donor, *self.nodes] if self._donor else self.nodes
        return "\n".join(node.log_tail() for node in everybody)


class SingleNode:
    """A node with a gateway, alone or with `friend`; it may be stopped and started again on the same data."""

    def __init__(
        self,
        folder: Path,
        capacity_bytes: int = 500_000_000,
        friend: SingleNode | None = None,
        pins_from: int = 0,
        *,
        program: Sequence[str] = SOURCE,
    ) -> None:
        """`pins_from`: the node is a pinning service, too, for a Kubo whose gateway has this port."""
        self.program = program
        self._folder = folder
        self._capacity_bytes = capacity_bytes
        self._friend = friend
        self._pins_from = pins_from
        self.pins = ""
        self._node: SpawnedNode | None = None
        self._code: str = friend._code if friend else JoinCode(secrets.token_bytes(32)).encode()
        self.data_dir = folder / "data"
        self.gateway = ""

    def __enter__(self) -> SingleNode:
        self.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.stop()

    def start(self) -> None:
        ports, port = Ports(), free_port()
        self.gateway = f"http://127.0.0.1:{port}"
        node = SpawnedNode(self.program, self._folder / secrets.token_hex(4), "run")
        self._node, self._transport_port = node, ports.transport
        peers = f'"127.0.0.1:{self._friend._transport_port}"' if self._friend else ""
        self._swarm_port = free_port()
        gateway = GATEWAY.format(port=port).replace('["ipfs"]', '["ipfs", "libp2p", "webdav"]')
        gateway += f"[gateway.libp2p]\nport = {self._swarm_port}\n[gateway.webdav]\nport = {free_port()}\n"
        if self._pins_from:
            pins_port = free_port()
            self.pins = f"http://127.0.0.1:{pins_port}"
            gateway = gateway.replace('"libp2p", ', '"libp2p", "pinning", ')
            gateway += f"[gateway.pinning]\nport = {pins_port}\nclient_port = {self._pins_from}\n"
        node.configure(
            CONFIG.format(
                name="alone", group="alone", data=self.data_dir, sources="", capacity=self._capacity_bytes,
                ports=ports, peers=peers, code=self._code, gateway=gateway,
            )
        )  # fmt: skip
        node.start()

    def stop(self) -> None:
        if self._node is not None:
            self._node.end()

    @property
    def socket(self) -> Path:
        assert self._node is not None
        return self._node.socket

    @property
    def pid(self) -> int:
        assert self._node is not None
        return int(self._node.process.pid)

    def run(self, *arguments: str | Path, code: int = 0) -> str:
        """A command of ours at this node, that ends with this code."""
        return str(run([*self.program, "--socket", self.socket, *arguments], code=code).stdout.decode())

    def status(self) -> Any:
        assert self._node is not None
        return self._node.client.command("status")

    @property
    def swarm(self) -> str:
        """Where other IPFS nodes reach it, once it has said `share lan`."""
        me = next(node["id"] for node in self.status()["nodes"] if node["is_me"])
        return f"/ip4/127.0.0.1/tcp/{self._swarm_port}/p2p/{me}"


def our_cids(paths: Sequence[Path], profile: str) -> list[str]:
    """What we call these files and folders; nothing is added anywhere."""
    lines = run([*SOURCE, "--json", "cid", "--hidden", "--profile", profile, *paths]).stdout.splitlines()
    return [json.loads(line)["cid"] for line in lines]
