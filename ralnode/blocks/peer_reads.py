"""`PeerReads` reads single small blocks from peers with one call each, and answers such calls.

It is a shortcut for `BlockFinder`, which remains responsible for every block that a call does not bring. The body of a
call is the block's key, and the answer is the block.
"""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final

from ralnode.api import BlockKey, NodeId, NotFoundError, Peer, PeerError, Storage
from ralnode.api.limits import KIB
from ralnode.blocks.peer_calls import Method, PeerCalls
from ralnode.core.batcher import Batcher
from ralnode.dag import cid as cids

BLOCK_BYTES_MAX: Final = 128 * KIB
"""The largest block that a call reads. Larger ones would delay the other calls on the connection."""
_TIMEOUT_SECONDS: Final = 0.5
"""The time after which the ordinary search takes over. It asks other holders too, and waits for a slow one."""


class PeerReads:
    def __init__(self, calls: PeerCalls, storage: Storage) -> None:
        self._calls = calls
        self._stored = Batcher(storage.get_many)
        calls.handlers[Method.READ_BLOCK] = lambda _node, key: asyncio.ensure_future(self._answer(key))

    def can_read(self, peer: Peer) -> bool:
        return peer.id is not None and self._calls.can_call(peer.id)

    def read(self, peer: Peer, key: BlockKey) -> asyncio.Future[bytes | None]:
        """Ask a peer for a block. The result is the verified block, or None after any failure."""
        assert peer.id is not None
        node: NodeId = peer.id
        found: asyncio.Future[bytes | None] = asyncio.get_running_loop().create_future()
        answer = self._calls.call(node, Method.READ_BLOCK, key, _TIMEOUT_SECONDS)
        answer.add_done_callback(partial(_verify, key, found))
        return found

    async def _answer(self, key: BlockKey) -> bytes:
        if not cids.is_hash(key):
            raise PeerError("the call names no block")
        data = await self._stored.ask(key)
        if data is None or len(data) > BLOCK_BYTES_MAX:
            raise NotFoundError("this node has no small block with this key")
        return data


def _verify(key: BlockKey, found: asyncio.Future[bytes | None], answer: asyncio.Future[bytes]) -> None:
    data = None if answer.cancelled() or answer.exception() else answer.result()
    if not found.done():
        found.set_result(data if data is not None and cids.verify(key, data) else None)
