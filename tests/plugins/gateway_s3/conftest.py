"""The gateway on real sockets over a tree in memory, and boto3 as its client: over TLS it sends another format of body."""

from __future__ import annotations

import asyncio
import inspect
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import boto3
import pytest
from botocore.config import Config
from samples.certificates import make_certificate
from stand_ins.memory_node import MemoryNode
from starlette.responses import Response
from waits import NEVER_SECONDS, free_port

from ralnode.api import Item, ProgramKey
from ralnode.blocks.small_blocks import SMALL_BYTES_MAX
from ralnode.core import shuttle
from ralnode.internal.entrances.http_caching import DATE_CONDITIONS
from ralnode.internal.entrances.small_reads import ReadsSmallFiles
from ralnode.testing.memory_tree import MemoryTree
from ralnode_gateway_s3.call import Call
from ralnode_gateway_s3.objects import Objects
from ralnode_gateway_s3.options import S3Options
from ralnode_gateway_s3.server import S3Gateway

KEYS = (
    ProgramKey("all", "s1", "write"),
    ProgramKey("eye", "s2", "read"),
    ProgramKey("part", "s3", "write", "backups/nas"),
)
_DOWNLOADS = re.compile(r"""get_object\b|download_file|"GET"|\bread\(s3|content_of\(""")


class Client:
    """Calls of boto3, in threads."""

    def __init__(self, url: str, certificate: Path, key: ProgramKey, **config: Any) -> None:
        self.s3 = boto3.client(
            "s3", endpoint_url=url, aws_access_key_id=key.name, aws_secret_access_key=key.secret, region_name="ralnode",
            verify=str(certificate), config=Config(retries={"max_attempts": 0}, max_pool_connections=20, **config),
        )  # fmt: skip

    def __getattr__(self, name: str) -> Callable[..., Awaitable[Any]]:
        return lambda *args, **kwargs: asyncio.to_thread(partial(getattr(self.s3, name), *args, **kwargs))

    def close(self) -> None:
        self.s3.close()


class ShortTree(MemoryTree):
    """A tree in memory that offers the short path, as a node's does."""

    def read_small(self, path: str, then: Callable[[tuple[Item, bytes] | None], None]) -> None:
        item = self._item_at(path)
        is_small = item is not None and not item.is_folder and item.size_bytes <= SMALL_BYTES_MAX
        asyncio.get_running_loop().call_soon(then, (item, self._contents[item.cid]) if is_small else None)


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Run each test that downloads from a tree in memory through both paths of the gateway."""
    source = inspect.getsource(metafunc.function)
    if "node" in metafunc.fixturenames and _DOWNLOADS.search(source) and "api.tree" not in source:
        metafunc.parametrize("node", ["ordinary", "short"], indirect=True)


@pytest.fixture
def node(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[MemoryNode]:
    """With the parameter `short`, the test fails if the ordinary path sends what the short path should have."""
    made, missed, get = MemoryNode(KEYS), [], Objects.get

    async def watched_get(objects: Objects, call: Call) -> Response:
        response, asked = await get(objects, call), call.request
        is_plain = asked.method == "GET" and "versionId" not in asked.query and "origin" not in asked.headers
        is_plain = is_plain and DATE_CONDITIONS.isdisjoint(asked.headers)
        if is_plain and isinstance(made.tree, ReadsSmallFiles) and await made.tree.resolve(asked.path) == asked.path:
            item = await made.tree.stat(asked.path)
            if not item.is_folder and item.size_bytes <= SMALL_BYTES_MAX:
                missed.append(asked)
        return response

    if getattr(request, "param", "") == "short":
        made.tree = ShortTree()
        monkeypatch.setattr(
            shuttle, "OVERDUE_CHECK_SECONDS", NEVER_SECONDS
        )  # for a test that brings the tree of a real node
        monkeypatch.setattr(Objects, "get", watched_get)
    yield made
    assert not missed


@pytest.fixture(scope="session")
def certificate(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, Path]:
    return make_certificate(tmp_path_factory.mktemp("tls"))


@pytest.fixture
async def gateway(node: MemoryNode, certificate: tuple[Path, Path], tmp_path: Path) -> AsyncIterator[S3Gateway]:
    options = S3Options(port=free_port(), tls_port=0, tls_certificate=str(certificate[0]), tls_key=str(certificate[1]))
    made = S3Gateway(node.context(tmp_path), options)
    await made.start()
    try:
        yield made
    finally:
        await made.stop()


@pytest.fixture
def connect(gateway: S3Gateway, certificate: tuple[Path, Path]) -> Any:
    """`connect()`, or with the place of another key and settings of boto3."""
    made: list[Client] = []

    def new(key: int = 0, scheme: str = "http", **config: Any) -> Client:
        ports = {"http": gateway.ports.port, "https": gateway.ports.tls_port}
        made.append(Client(f"{scheme}://127.0.0.1:{ports[scheme]}", certificate[0], KEYS[key], **config))
        return made[-1]

    yield new
    for each in made:
        each.close()


@pytest.fixture(params=["http", "https"])
async def s3(request: pytest.FixtureRequest, connect: Any) -> Client:
    """With the bucket `b`."""
    client: Client = connect(scheme=request.param)
    await client.create_bucket(Bucket="b")
    return client
