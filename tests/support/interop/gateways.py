"""Machines of one pool as processes, each open for S3 and WebDAV on loopback, and a key for programs."""

from __future__ import annotations

import secrets
import socket
from collections.abc import Sequence
from pathlib import Path
from types import TracebackType
from typing import Any

from pools.spawned_node import SOURCE, Ports, SpawnedNode, end_all
from waits import free_port, wait_for

from ralnode.api import RalnodeError
from ralnode.identity.join_code import JoinCode

CONFIG = """\
[node]
name = "{name}"
group = "{group}"
data_dir = "{data}"
capacity = "{capacity} B"
disk_floor = "64 MiB"
listen_host = "127.0.0.1"
transport_port = {ports.transport}
gossip_port = {ports.gossip}
page_port = {ports.page}
known_peers = [{peers}]
join_code = "{code}"
[use]
discovery = ["static"]
ui = {ui}
gateway = ["s3", "webdav"]
[gateway.webdav]
port = {webdav_port}
[gateway.s3]
port = {port}
tls_port = {tls_port}
{tls}
"""


class GatewayPool:
    """A context manager. `urls` are those of S3, `tls_urls` with the certificate, if there is one."""

    def __init__(
        self,
        folder: Path,
        count: int,
        capacity_bytes: int,
        certificate: tuple[Path, Path] | None = None,
        *,
        program: Sequence[str] = SOURCE,
        has_page: bool = False,
    ) -> None:
        self.urls = [f"http://127.0.0.1:{free_port()}" for _ in range(count)]
        self.tls_urls = [f"https://127.0.0.1:{free_port()}" for _ in range(count)]
        self.webdav_urls = [f"http://127.0.0.1:{free_port()}" for _ in range(count)]
        self.nodes = [SpawnedNode(program, folder / f"n{at}", "run") for at in range(count)]
        self._capacity_bytes = capacity_bytes
        self.secret = ""
        """Of the key `all`."""
        self._certificate = certificate
        self._ui = ["web"] if has_page else []

    def __enter__(self) -> GatewayPool:
        code, group = JoinCode(secrets.token_bytes(32)).encode(), f"doors-{secrets.token_hex(4)}"
        tls = 'tls_certificate = "{}"\ntls_key = "{}"'.format(*self._certificate) if self._certificate else ""
        ports = [Ports() for _ in self.nodes]
        for at, node in enumerate(self.nodes):
            node.configure(
                CONFIG.format(
                    name=node.name, group=group, data=node.folder / "data", capacity=self._capacity_bytes, ports=ports[at],
                    peers=f'"127.0.0.1:{ports[0].transport}"' if at else "", code=code, tls=tls, ui=self._ui,
                    port=self.urls[at].rpartition(":")[2], tls_port=self.tls_urls[at].rpartition(":")[2],
                    webdav_port=self.webdav_urls[at].rpartition(":")[2],
                )
            )  # fmt: skip
            node.launch()
        try:
            wait_for(
                lambda: all(self.live_count(at) == len(self.nodes) for at in range(len(self.nodes))),
                what="all machines",
                tolerated=(),
            )
        except AssertionError:
            self.__exit__(None, None, None)
            raise AssertionError("\n".join(node.log_tail() for node in self.nodes)) from None
        asked = {"action": "add", "name": "all", "scopes": ["write"]}
        self.secret = str(self.nodes[0].client.command("token", asked)["secret"])
        wait_for(lambda: all(map(is_open, self.urls + self.webdav_urls)), what="the gateways to open", tolerated=())
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        end_all(self.nodes)

    def set_sync(self, path: str) -> None:
        self.nodes[0].client.command("set", {"path": path, "settings": {"sync": True}})

    def status(self, at: int = 0) -> Any:
        return self.nodes[at].client.command("status")

    def live_count(self, at: int) -> int:
        try:
            return sum(node["liveness"] == "alive" for node in self.status(at)["nodes"])
        except RalnodeError:
            return 0


def is_open(url: str) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", int(url.rpartition(":")[2]))) == 0
