"""`SmallBlocks` is the short way to a small block: one trip to a thread, or one request to a holder.

It tries once, and answers None for anything unusual. `BlockFinder` then searches properly, and names the cause if it
fails too.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final, TypeAlias

from ralnode.api import BlockKey
from ralnode.api.limits import KIB
from ralnode.core.shuttle import Shuttle

SMALL_BYTES_MAX: Final = 128 * KIB
"""The largest block that takes the short way. Sending a larger one costs more than the ordinary way adds."""

StoredBlocks: TypeAlias = Mapping[BlockKey, bytes | None]
"""The blocks that the store holds among some keys, with None for those that it declines to read the short way."""
ReadSmall: TypeAlias = Callable[[Sequence[BlockKey], int], StoredBlocks]
OnBlock: TypeAlias = Callable[[bytes | None], None]


class SmallBlocks:
    """Reads small blocks, verified. `read_small` is that method of the store (`ralnode.internal.small_reads`)."""

    def __init__(self, read_small: ReadSmall) -> None:
        self._read_small = read_small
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
        self._shuttle.ask(key, partial(self.complete, key, partial(_settle, answer)))
        return await answer

    def complete(self, key: BlockKey, then: OnBlock, stored: StoredBlocks | None) -> None:
        """Call `then` with a block from `stored`, which is the result of `read_stored`, or with None."""
        then(stored.get(key) if stored else None)


def _settle(answer: asyncio.Future[bytes | None], data: bytes | None) -> None:
    if not answer.done():
        answer.set_result(data)
