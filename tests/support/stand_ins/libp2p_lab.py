"""Gateways on real sockets, each over a node in memory."""

from __future__ import annotations

from contextlib import AsyncExitStack
from hashlib import sha256
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from waits import in_background, until

from ralnode.api import NodeInfo
from ralnode.identity.identity import NodeIdentity
from ralnode_gateway_libp2p.gateway import Libp2pGateway
from ralnode_gateway_libp2p.multiaddr import Multiaddr
from ralnode_gateway_libp2p.options import Libp2pOptions
from stand_ins.memory_node import MemoryNode


def identity(name: str) -> NodeIdentity:
    """The same for the same name. A real one: strangers check its signatures."""
    return NodeIdentity(Ed25519PrivateKey.from_private_bytes(sha256(name.encode()).digest()), bytes(32), Path())


class Running(Libp2pGateway):
    """With its node, and an address to dial."""

    def __init__(self, node: MemoryNode, folder: Path, options: Libp2pOptions) -> None:
        super().__init__(node.context(folder, identity=identity(node.me.name)), options)
        self.node = node

    @property
    def address(self) -> Multiaddr:
        return Multiaddr("127.0.0.1", self._host.port, self._host.me.id)

    @property
    def host(self):
        return self._host

    async def fetch(self, key: bytes, *addresses: Multiaddr) -> bytes:
        client = self.client(key, [str(address) for address in addresses])
        try:
            return await client.block(key)
        finally:
            await client.close()


class Lab:
    def __init__(self, folder: Path, stack: AsyncExitStack) -> None:
        self._folder = folder
        self._stack = stack

    async def start(self, name: str, readers: str = "lan", options: Libp2pOptions | None = None) -> Running:
        node = MemoryNode()
        node.me, node.shares_with = NodeInfo(identity(name).id, name, 0), readers
        gateway = Running(node, self._folder, options or Libp2pOptions(port=0))
        await gateway.start()
        self._stack.push_async_callback(gateway.stop)
        await self._stack.enter_async_context(in_background(gateway.wait()))
        if readers == "lan":
            await until(lambda: gateway.host.port, pause_seconds=0.01)
        return gateway
