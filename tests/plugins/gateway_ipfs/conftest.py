"""A gateway on a real socket over blocks in memory: some on this node, some on another one of its cluster."""

import asyncio
import http.client
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest
from stand_ins.memory_node import MemoryNode
from waits import LIMIT_SECONDS

from ralnode.dag import cid as cids
from ralnode.dag.car import CarReader
from ralnode_gateway_ipfs.options import IpfsOptions
from ralnode_gateway_ipfs.server import IpfsGateway


class Answer:
    def __init__(self, response: http.client.HTTPResponse) -> None:
        self.status = response.status
        self.headers = response.headers
        try:
            self.body, self.is_whole = response.read(), True
        except http.client.IncompleteRead as error:
            self.body, self.is_whole = error.partial, False

    @property
    def cids(self) -> list[str]:
        """Of the CAR in the body, each block verified."""
        reader = CarReader()
        found = [cids.to_text(block.key) for block in reader.feed(self.body)]
        if self.is_whole:
            reader.finish()
        return found

    @property
    def header_bytes(self) -> int:
        return sum(len(name) + len(value) + 4 for name, value in self.headers.items())


class Client:
    def __init__(self, url: str) -> None:
        self.port = int(url.rsplit(":", 1)[1])

    async def ask(self, target: str, method: str = "GET", **headers: str) -> Answer:
        return await asyncio.to_thread(self._ask, target, method, {k.replace("_", "-"): v for k, v in headers.items()})

    def _ask(self, target: str, method: str, headers: dict[str, str]) -> Answer:
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=LIMIT_SECONDS)
        try:
            connection.request(method, target, headers=headers)
            return Answer(connection.getresponse())
        finally:
            connection.close()


@pytest.fixture
def node() -> MemoryNode:
    return MemoryNode()


@pytest.fixture
def options() -> IpfsOptions:
    return IpfsOptions(port=0)


@pytest.fixture
def listen_host() -> str:
    return "127.0.0.1"


@pytest.fixture
async def gateway(
    node: MemoryNode, options: IpfsOptions, listen_host: str, tmp_path: Path
) -> AsyncIterator[IpfsGateway]:
    made = IpfsGateway(node.context(tmp_path, listen_host), options)
    await made.start()
    try:
        yield made
    finally:
        await made.stop()


@pytest.fixture
def client(gateway: IpfsGateway) -> Client:
    return Client(gateway.url)


@pytest.fixture
def again(node: MemoryNode, tmp_path: Path) -> Callable[[IpfsOptions], IpfsGateway]:
    """Another gateway of the same node."""
    return lambda options: IpfsGateway(node.context(tmp_path), options)
