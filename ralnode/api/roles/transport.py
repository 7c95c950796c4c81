"""The transport role: requests between authenticated peers, and what the node answers to them. IO."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Protocol, runtime_checkable

from ralnode.api.model import Address, Block, BlockKey, Keys, NodeId, Peer, Root


class PeerService(Protocol):
    """What the node answers to authenticated peers. The transport calls these; it never looks inside a body."""

    async def answer_sync(self, peer: NodeId, seen_at: Address, body: bytes) -> bytes: ...

    async def answer_command(self, peer: NodeId, body: bytes) -> bytes: ...

    async def has_block(self, key: BlockKey) -> bool:
        """An index look-up, nothing more."""
        ...

    async def block(self, key: BlockKey) -> bytes | None: ...

    def blocks(self, keys: Keys) -> AsyncIterator[Sequence[Block]]:
        """The blocks that are here with these short keys, at most limits.KEYS_MAX of them, in any order."""
        ...

    def interior(self, root: Root) -> AsyncIterator[Sequence[Block]]:
        """All interior nodes of the source, depth first, each once. Raises NotFoundError if they are not all here."""
        ...


@runtime_checkable
class LimitingService(Protocol):
    """What a `PeerService` may offer as well: blocks for copies, within the node's bandwidth limit."""

    def limited_blocks(
        self, peer: NodeId, keys: Keys, *, is_copy: bool | None
    ) -> AsyncIterator[Sequence[Block]] | None:
        """As `blocks`, with pauses in which no other request may be held up; None if no limit applies. `is_copy` is None if the peer
        did not say."""
        ...


@runtime_checkable
class CopyingTransport(Protocol):
    """What a `Transport` needs for `[node] bandwidth_limit`: it tells copies from reads, and asks a `LimitingService` first."""

    def fetch_copies(self, peer: Peer, keys: Keys) -> AsyncIterator[Sequence[Block]]:
        """As `fetch_blocks`, and tells the peer that nobody is reading these."""
        ...


class Transport(Protocol):
    """Requests between authenticated peers. Every failure of the other side is a PeerError or UnavailableError."""

    async def start(self, service: PeerService) -> None:
        """Binds the listener. Raises LocalError when the port is taken."""
        ...

    async def wait(self) -> None:
        """Never returns; raises when the listener fails. Cancelled to stop."""
        ...

    async def stop(self) -> None: ...

    @property
    def port(self) -> int:
        """The port really bound (useful when 0 was asked for)."""
        ...

    async def sync(self, peer: Peer, body: bytes) -> tuple[NodeId, Address, bytes]:
        """POSTs a sync body; returns who answered, at which address, and the answer (at most limits.SYNC_BYTES_MAX)."""
        ...

    async def command(self, peer: Peer, body: bytes) -> bytes: ...

    def fetch_blocks(self, peer: Peer, keys: Keys) -> AsyncIterator[Sequence[Block]]:
        """Asks one peer, in one request, for blocks by their short keys, at most limits.KEYS_MAX; yields batches of *verified* blocks
        as they come. Blocks that the peer does not have are left out. Raises BadBlockError on a wrong or unasked block."""
        ...

    def fetch_interior(self, peer: Peer, root: Root) -> AsyncIterator[Sequence[Block]]:
        """All interior nodes, depth first, each verified against its CID and linked from one that came before it."""
        ...

    async def has_block(self, peer: Peer, key: BlockKey) -> bool:
        """Whether the peer holds it, without its bytes."""
        ...

    async def fetch_block(self, peer: Peer, key: BlockKey) -> bytes | None:
        """One verified block, or None if the peer does not have it."""
        ...

    def traffic(self) -> Mapping[NodeId, tuple[int, int]]:
        """Bytes (received from, sent to) each peer since the start."""
        ...
