"""A `Transport` whose every answer has passed the border: whatever a peer makes of it, callers see errors that they know."""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from typing import Any

from ralnode.api import Address, Block, BlockKey, Keys, NodeId, Peer, Root, Transport
from ralnode.api.roles.transport import CopyingTransport
from ralnode.engine.cluster.fault_boundary import PeerFaultBoundary


def copy_fetcher(transport: Transport) -> Callable[[Peer, Keys], AsyncIterator[Sequence[Block]]]:
    """Return the method by which a transport fetches copies."""
    return transport.fetch_copies if isinstance(transport, CopyingTransport) else transport.fetch_blocks


class GuardedTransport:
    """A `Transport` around another one. What asks no peer is that one's own."""

    def __init__(self, transport: Transport, border: PeerFaultBoundary) -> None:
        self._transport = transport
        self._boundary = border

    def __getattr__(self, name: str) -> Any:
        return getattr(self._transport, name)

    async def sync(self, peer: Peer, body: bytes) -> tuple[NodeId, Address, bytes]:
        with self._boundary.around():
            return await self._transport.sync(peer, body)

    async def command(self, peer: Peer, body: bytes) -> bytes:
        with self._boundary.around():
            return await self._transport.command(peer, body)

    async def has_block(self, peer: Peer, key: BlockKey) -> bool:
        with self._boundary.around():
            return await self._transport.has_block(peer, key)

    async def fetch_block(self, peer: Peer, key: BlockKey) -> bytes | None:
        with self._boundary.around():
            return await self._transport.fetch_block(peer, key)

    def fetch_blocks(self, peer: Peer, keys: Keys) -> AsyncIterator[Sequence[Block]]:
        return self._guarded(self._transport.fetch_blocks(peer, keys))

    def fetch_copies(self, peer: Peer, keys: Keys) -> AsyncIterator[Sequence[Block]]:
        return self._guarded(copy_fetcher(self._transport)(peer, keys))

    def fetch_interior(self, peer: Peer, root: Root) -> AsyncIterator[Sequence[Block]]:
        return self._guarded(self._transport.fetch_interior(peer, root))

    async def _guarded(self, stream: AsyncIterator[Sequence[Block]]) -> AsyncGenerator[Sequence[Block], None]:
        """Closes `stream` when it is left early."""
        try:
            with self._boundary.around():
                async for batch in stream:
                    yield batch
                    del batch  # so that it is not held while the next one is awaited
        finally:
            close = getattr(stream, "aclose", None)
            if close is not None:
                await close()
