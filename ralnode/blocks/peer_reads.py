"""`PeerReads` reads single small blocks from peers, with one call each. `SmallBlocks` uses it, and answers such calls.

It is a shortcut for `BlockFinder`, which remains responsible for every block that a call does not bring. The body of a
call is the block's key, and the answer is the block.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Final, TypeAlias

from ralnode.api import BlockKey, NodeId
from ralnode.api.limits import KIB
from ralnode.blocks.holder_ranking import HolderRanking
from ralnode.blocks.peer_calls import Method, PeerCalls
from ralnode.dag import cid as cids
from ralnode.engine.pool_view import PoolView

OnBlock: TypeAlias = Callable[[bytes | None], None]
SMALL_BYTES_MAX: Final = 128 * KIB
"""The largest block that takes the short path. A larger one would delay the other calls on its connection."""
_TIMEOUT_SECONDS: Final = 0.5
"""The time after which the ordinary search takes over. It asks other holders too, and waits for a slow one."""


@dataclass(eq=False, repr=False)
class PeerReads:
    calls: PeerCalls
    engine: PoolView
    ranking: HolderRanking

    def read(self, key: BlockKey, then: OnBlock) -> None:
        """Ask the best planned holder for a block. Call `then` with the verified block, or with None after any failure."""
        holders = self.ranking.order(self.engine.holders_if_small(cids.short_key(key), SMALL_BYTES_MAX))
        node = holders[0].id if holders else None
        if node is None or self.ranking.is_silent(node) or not self.calls.can_call(node):
            then(None)
            return
        answer = self.calls.call(node, Method.READ_BLOCK, key, _TIMEOUT_SECONDS)
        answer.add_done_callback(partial(self._take_answer, node, key, time.monotonic(), then))

    def _take_answer(
        self, node: NodeId, key: BlockKey, asked_at: float, then: OnBlock, answer: asyncio.Future[bytes]
    ) -> None:
        data = None if answer.cancelled() or answer.exception() else answer.result()
        if data is not None and cids.verify(key, data):
            self.ranking.record(node, time.monotonic() - asked_at, len(data))
            then(data)
            return
        if (seconds := time.monotonic() - asked_at) >= _TIMEOUT_SECONDS / 2:  # a quick refusal says nothing about speed
            self.ranking.record(node, seconds, 0)
        then(None)
