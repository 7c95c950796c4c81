"""The gateway on real sockets over a tree in memory, and boto3 as its client: over TLS it sends another format of body."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Any

import boto3
import pytest
from botocore.config import Config
from certificates import make_certificate
from memory_node import MemoryNode

from ralnode.api import ProgramKey
from ralnode_gateway_s3.options import S3Options
from ralnode_gateway_s3.server import S3Gateway

KEYS = (
    ProgramKey("all", "s1", "write"),
    ProgramKey("eye", "s2", "read"),
    ProgramKey("part", "s3", "write", "backups/nas"),
)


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


@pytest.fixture
def node() -> MemoryNode:
    return MemoryNode(KEYS)


@pytest.fixture(scope="session")
def certificate(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, Path]:
    return make_certificate(tmp_path_factory.mktemp("tls"))


@pytest.fixture
async def gateway(node: MemoryNode, certificate: tuple[Path, Path], tmp_path: Path) -> AsyncIterator[S3Gateway]:
    options = S3Options(port=0, tls_port=0, tls_certificate=str(certificate[0]), tls_key=str(certificate[1]))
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
