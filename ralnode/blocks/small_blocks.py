"""`SmallBlocks` is the short path to a small block: one trip to a thread, and if necessary one call to a holder.

It tries once, and answers None for anything unusual. `BlockFinder` then does its full search, and names the cause if
that fails too.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import TypeAlias

from ralnode.api import BlockKey, NodeId, NotFoundError, PeerError
from ralnode.blocks.peer_reads import SMALL_BYTES_MAX, OnBlock, PeerReads
from ralnode.core.shuttle import Shuttle
from ralnode.dag import cid as cids

StoredBlocks: TypeAlias = Mapping[BlockKey, bytes | None]
"""The result of a read from the store. An absent block has no entry, and one that needs the ordinary path has None."""
ReadSmall: TypeAlias = Callable[[Sequence[BlockKey], int], StoredBlocks]


class SmallBlocks:
    """Reads and verifies small blocks. `read_small` is that method of the store (`ralnode.internal.entrances.small_reads`), and
    `count_served` is called with each block that is sent to a peer.
    """

    def __init__(self, read_small: ReadSmall, peers: PeerReads, count_served: Callable[[bytes], None]) -> None:
        self._read_small = read_small
        self._peers = peers
        self._count_served = count_served
        self._shuttle = Shuttle[BlockKey, StoredBlocks](
            "small blocks", lambda keys: [self.read_stored(keys)] * len(keys)
        )

    def close(self) -> None:
        self._shuttle.close()

    def read_stored(self, keys: Sequence[BlockKey]) -> StoredBlocks:
        """Read from this node's store. This blocks, and raises StorageError."""
        return self._read_small(keys, SMALL_BYTES_MAX)

    async def get(self, key: BlockKey) -> bytes | None:
        """Return a block from the store or else from a holder, or None."""
        answer: asyncio.Future[bytes | None] = asyncio.get_running_loop().create_future()
        self._shuttle.ask(key, partial(self.take_or_fetch, key, partial(_settle, answer)))
        return await answer

    def take_or_fetch(self, key: BlockKey, then: OnBlock, stored: StoredBlocks | None) -> None:
        """Call `then` with the block from `stored`, or from a holder if this node lacks it. None means failure."""
        if stored is None:
            then(None)
        elif key in stored:
            then(stored[key])
        else:
            self._peers.read(key, then)

    def answer_call(self, _peer: NodeId, key: BlockKey) -> asyncio.Future[bytes]:
        """Answer a peer's call for a block from this node's store alone."""
        if not cids.is_hash(key):
            raise PeerError("the call names no block")
        answer: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        self._shuttle.ask(key, partial(self._serve, key, answer))
        return answer

    def _serve(self, key: BlockKey, answer: asyncio.Future[bytes], stored: StoredBlocks | None) -> None:
        if answer.done():
            return
        if stored is None or (data := stored.get(key)) is None:
            answer.set_exception(NotFoundError("this node cannot send this block in a call"))
        else:
            self._count_served(data)
            answer.set_result(data)


def _settle(answer: asyncio.Future[bytes | None], data: bytes | None) -> None:
    if not answer.done():
        answer.set_result(data)
