"""Reads blocks from the local store, and also asks peers if the store fails or is slow.

This hedging keeps a hanging disk from stalling reads that other machines can serve. `BlockFinder` calls `HedgedRead`,
and supplies the functions that read from the store and from peers.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from typing import Any, Final, NamedTuple, TypeAlias

from ralnode.api import BlockKey, StorageError
from ralnode.core.limits import AVOIDED_SECONDS

Blocks: TypeAlias = Mapping[BlockKey, bytes | None]
FromStore: TypeAlias = Callable[[Sequence[BlockKey]], Coroutine[Any, Any, Sequence[bytes | None]]]
FromOthers: TypeAlias = Callable[[Sequence[BlockKey]], Coroutine[Any, Any, Blocks]]

_SLOW_STORE_SECONDS: Final = 0.05
"""If the store was slow recently, the peers are asked after this short wait instead of `silence_seconds`."""


class ReadResult(NamedTuple):
    """The blocks that a read has found, and the store's error if it had one."""

    blocks: Blocks
    failure: StorageError | None = None
    """The error that kept the store from supplying the missing blocks."""


class HedgedRead:
    """Asks the peers too if the store has not answered within `silence_seconds`. The first complete answer wins."""

    def __init__(self, silence_seconds: float) -> None:
        self._silence_seconds = silence_seconds
        self._slow_until = float("-inf")

    async def read(self, keys: Sequence[BlockKey], from_store: FromStore, from_others: FromOthers) -> ReadResult:
        """Return the blocks that the store or a peer has. A block that nobody has is absent or None."""
        local = asyncio.create_task(_try_store(from_store, keys))
        remote: asyncio.Task[Blocks] | None = None
        try:
            await self._give_head_start(local)
            if not local.done():
                remote = asyncio.create_task(from_others(keys))
                await asyncio.wait([local, remote], return_when=asyncio.FIRST_COMPLETED)
                if remote.done() and not _missing_keys(keys, remote.result()):
                    return ReadResult(remote.result())
            found = await local
            if missing := _missing_keys(keys, found.blocks):
                found = await _complete(found, missing, remote or from_others(missing))
        finally:
            for task in (local, remote):
                if task is not None:
                    task.cancel()
        if found.failure is not None and 0 < len(missing := _missing_keys(keys, found.blocks)) < len(keys):
            # The store fails a request as a whole, but may be able to read the rest.
            again = await _try_store(from_store, missing)
            return ReadResult({**found.blocks, **again.blocks}, again.failure)
        return found

    async def _give_head_start(self, local: asyncio.Task[ReadResult]) -> None:
        now = asyncio.get_running_loop().time
        was_slow = now() < self._slow_until
        await asyncio.wait([local], timeout=_SLOW_STORE_SECONDS if was_slow else self._silence_seconds)
        if not local.done() and not was_slow:
            self._slow_until = now() + AVOIDED_SECONDS


async def _try_store(from_store: FromStore, keys: Sequence[BlockKey]) -> ReadResult:
    try:
        return ReadResult(dict(zip(keys, await from_store(keys), strict=True)))
    except StorageError as error:
        return ReadResult({}, error)


async def _complete(found: ReadResult, missing: Sequence[BlockKey], answer: Awaitable[Blocks]) -> ReadResult:
    fetched = await answer
    return ReadResult({**found.blocks, **{key: fetched.get(key) for key in missing}}, found.failure)


def _missing_keys(keys: Sequence[BlockKey], blocks: Blocks) -> list[BlockKey]:
    return [key for key in dict.fromkeys(keys) if blocks.get(key) is None]
