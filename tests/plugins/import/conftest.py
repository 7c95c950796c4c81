"""A trustless gateway on a real socket that does what a test tells it to, and counts what it is asked for."""

from __future__ import annotations

import random
import ssl
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

import pytest
from command_line.cli_process import cli, new_node, node, program  # noqa: F401
from samples.memory_dags import MemoryClient, MemoryDag, depth_first, file_of, folder_of
from stand_ins.lone_writes import lone_writes
from stand_ins.memory_storage import MemoryStorage

from ralnode.api import BlockClient
from ralnode.api.httpaddress import GatewayAddress
from ralnode.blocks.dag_index import DagIndex
from ralnode.dag import cid as cids
from ralnode.files.ingest import AddOptions, Progress
from ralnode.internal.http_client import BlockingClient
from ralnode_import.pull.gateway import GatewayClient
from ralnode_import.pull.pull import Pull


@dataclass
class Origin:
    """`blocks` are served singly, and as CARs unless `makes_cars` is False."""

    blocks: dict[bytes, bytes] = field(default_factory=dict)
    makes_cars: bool = True
    cut_cars_after: int | None = None
    """Bytes, then the connection breaks."""
    twist: Callable[[bytes, bytes], bytes] = lambda _key, data: data
    """What is sent for a block."""
    before: Callable[[Any, str], bool] = lambda _handler, _path: False
    """True: it has answered by itself."""
    asked_blocks: list[bytes] = field(default_factory=list)
    asked_cars: list[bytes] = field(default_factory=list)
    headers: list[dict[str, str]] = field(default_factory=list)
    url: str = ""
    at_once: int = 0
    at_once_max: int = 0
    lock: threading.Lock = field(default_factory=threading.Lock)

    def serve(self, made: MemoryDag) -> MemoryDag:
        self.blocks.update(made.blocks)
        return made


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    origin: Origin

    def log_message(self, *_: object) -> None:
        pass

    def do_GET(self) -> None:
        origin = self.origin
        origin.headers.append({k.lower(): v for k, v in self.headers.items()})
        if origin.before(self, self.path):
            return
        parts = urlsplit(self.path)
        key = cids.to_key(cids.parse(parts.path.rsplit("/", 1)[1]))
        if parse_qs(parts.query)["format"] == ["car"]:
            self._car(key)
        else:
            with origin.lock:
                origin.at_once += 1
                origin.at_once_max = max(origin.at_once, origin.at_once_max)
            self._block(key)
            with origin.lock:
                origin.at_once -= 1

    def _block(self, key: bytes) -> None:
        self.origin.asked_blocks.append(key)
        data = self.origin.blocks.get(key)
        if data is None:
            self.answer(404, b"not here")
        else:
            self.answer(200, self.origin.twist(key, data))

    def _car(self, key: bytes) -> None:
        if not self.origin.makes_cars:
            self.answer(406, b"no CARs here")
            return
        self.origin.asked_cars.append(key)
        if key not in self.origin.blocks:
            self.answer(404, b"not here")
            return
        found = depth_first(key, self.origin.blocks)
        body = MemoryDag(key, {k: self.origin.twist(k, v) for k, v in found.items()}).car()
        cut = self.origin.cut_cars_after
        self.send_response(200)
        self.send_header("Content-Type", "application/vnd.ipld.car; version=1")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body if cut is None else body[:cut])
        if cut is not None and cut < len(body):
            self.close_connection = True

    def answer(self, status: int, body: bytes, **headers: str) -> None:
        self.send_response(status)
        for name, value in {"Content-Length": str(len(body)), **headers}.items():
            self.send_header(name.replace("_", "-"), value)
        self.end_headers()
        self.wfile.write(body)


class _Server(ThreadingHTTPServer):
    daemon_threads = True

    def handle_error(self, request: object, client_address: object) -> None:
        """Clients that hang up are what some tests are about."""


MakeOrigin = Callable[..., Origin]


@pytest.fixture
def make_origin() -> Iterator[MakeOrigin]:
    servers: list[_Server] = []

    def make(tls: tuple[Path, Path] | None = None, **settings: Any) -> Origin:
        origin = Origin(**settings)
        server = _Server(("127.0.0.1", 0), type("Handler", (_Handler,), {"origin": origin}))
        if tls is not None:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*tls)
            server.socket = context.wrap_socket(server.socket, server_side=True)
        origin.url = f"http{'s' if tls else ''}://127.0.0.1:{server.server_address[1]}"
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        servers.append(server)
        return origin

    yield make
    for server in servers:
        server.shutdown()
        server.server_close()


@pytest.fixture
def origin(make_origin: MakeOrigin) -> Origin:
    return make_origin()


@dataclass
class Store:
    """A store to pull into. `slept`: what the client would have waited for."""

    storage: MemoryStorage
    index: DagIndex
    progress: list[Progress] = field(default_factory=list)
    slept: list[float] = field(default_factory=list)
    is_open: bool = False

    async def pull(self, url: str, root: bytes, *, dialled: str = "", insecure: bool = False, **options: Any) -> Any:
        address = GatewayAddress.parse(url)
        blocking = BlockingClient(address, dialled=dialled, insecure=insecure, sleep=self.slept.append)
        return await self.pull_by(GatewayClient(blocking), root, **options)

    async def pull_by(
        self, client: BlockClient, root: bytes, silent_seconds: float | None = None, **options: Any
    ) -> Any:
        if not self.is_open:
            await self.storage.open(lambda _keys: None)
            self.is_open = True
        pull = Pull(
            lone_writes(self.storage, self.index), client, AddOptions(**options), self.progress.append, silent_seconds
        )
        try:
            return await pull.run(root)
        finally:
            await client.close()

    async def holds(self, made: MemoryDag) -> bool:
        return None not in await self.storage.get_many(list(made.blocks))


@pytest.fixture
def make_store() -> Callable[[int], Store]:
    def make(capacity_bytes: int = 1 << 30) -> Store:
        storage = MemoryStorage(capacity_bytes)
        return Store(storage, DagIndex(storage))

    return make


@pytest.fixture
def store(make_store: Callable[..., Store]) -> Store:
    return make_store()


@pytest.fixture
def film() -> MemoryDag:
    """30 leaves on three levels."""
    return file_of(random.Random(3).randbytes(30 * 4096 - 7))


@pytest.fixture
def tools() -> Any:
    """The makers above, for test files."""

    class Tools:
        file = staticmethod(file_of)
        folder = staticmethod(folder_of)
        made = MemoryDag

    return Tools


@pytest.fixture
def make_client() -> type[MemoryClient]:
    return MemoryClient
