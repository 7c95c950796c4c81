"""Gateways on real sockets, each over a node in memory."""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack
from hashlib import sha256
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from waits import until

from ralnode.api import Context, NodeInfo, Settings, UnavailableError
from ralnode.dag import cid as cids
from ralnode.identity.identity import NodeIdentity
from ralnode_gateway_libp2p.gateway import Libp2pGateway
from ralnode_gateway_libp2p.multiaddr import Place
from ralnode_gateway_libp2p.options import Libp2pOptions


def identity(name: str) -> NodeIdentity:
    """The same for the same name. A real one: strangers check its signatures."""
    return NodeIdentity(Ed25519PrivateKey.from_private_bytes(sha256(name.encode()).digest()), bytes(32), Path())


class MemoryNode:
    """What a gateway asks of its node."""

    def __init__(self, name: str) -> None:
        self.blocks_here: dict[bytes, bytes] = {}
        self.blocks_of_members: dict[bytes, bytes] = {}
        self.shares_with = "lan"
        self.read_bytes = 0
        self.me = NodeInfo(identity(name).id, name, 0)
        self.news = asyncio.Event()

    def put(self, *blocks: bytes) -> list[bytes]:
        keys = [cids.make(cids.RAW, block) for block in blocks]
        self.blocks_here |= dict(zip(keys, blocks, strict=True))
        return keys

    def readers(self) -> str:
        return self.shares_with

    def nodes(self) -> Sequence[NodeInfo]:
        return [self.me]

    async def held(self, keys: Sequence[bytes]) -> Sequence[bool]:
        return [key in self.blocks_here for key in keys]

    def pooled(self, keys: Sequence[bytes]) -> Sequence[bool]:
        return [key in self.blocks_here or key in self.blocks_of_members for key in keys]

    async def stored(self, keys: Sequence[bytes]) -> Sequence[bytes | None]:
        found = [self.blocks_here.get(key) for key in keys]
        self.read_bytes += sum(len(block or b"") for block in found)
        return found

    async def blocks(self, keys: Sequence[bytes]) -> Sequence[bytes]:
        if not set(keys) <= self.blocks_of_members.keys():
            raise UnavailableError("its machine is off")
        return [self.blocks_of_members[key] for key in keys]

    async def roots(self) -> Sequence[bytes]:
        return list(self.blocks_here)

    async def changes(self) -> AsyncIterator[None]:
        while True:
            await self.news.wait()
            self.news.clear()
            yield


class Running(Libp2pGateway):
    """With its node, and an address to dial."""

    def __init__(self, node: MemoryNode, folder: Path, options: Libp2pOptions) -> None:
        settings = Settings(node.me.name, "home", "", folder, "127.0.0.1", 0, 0, 0, 10**9, 0, ())
        context = Context(
            settings, identity(node.me.name), node, logging.getLogger(node.me.name), random.Random(1), 1  # type: ignore[arg-type]
        )  # fmt: skip
        super().__init__(context, options)
        self.node = node

    @property
    def place(self) -> Place:
        return Place("127.0.0.1", self._host.port, self._host.me.id)

    @property
    def host(self):
        return self._host

    async def fetch(self, key: bytes, *places: Place) -> bytes:
        client = self.client(key, [str(place) for place in places])
        try:
            return await client.block(key)
        finally:
            await client.close()


class Lab:
    def __init__(self, folder: Path, stack: AsyncExitStack) -> None:
        self._folder = folder
        self._stack = stack

    async def start(self, name: str, readers: str = "lan", options: Libp2pOptions | None = None) -> Running:
        node = MemoryNode(name)
        node.shares_with = readers
        gateway = Running(node, self._folder, options or Libp2pOptions(port=0))
        await gateway.start()
        task = asyncio.create_task(gateway.wait())

        async def end() -> None:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)
            await gateway.stop()

        self._stack.push_async_callback(end)
        if readers == "lan":
            await until(lambda: gateway.host.port, pause_seconds=0.01)
        return gateway
