"""Drives walks with blocks that have to be waited for, and reads files with them.

The only module of this package that knows asyncio: decoding is done in threads. It does no IO either; blocks come from the
caller's `Get`.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Generator, Sequence
from typing import Any, Final, TypeAlias, TypeVar

from ralnode.api.limits import BLOCK_BYTES_MAX, KIB
from ralnode.dag import cid as cids
from ralnode.dag.errors import DagError, MissingBlockError
from ralnode.dag.filerange import Piece, Pieces, read_range
from ralnode.dag.node import leaf_content
from ralnode.dag.path import Resolved
from ralnode.dag.walk import Blocks, Need, Walk

T = TypeVar("T")
Get: TypeAlias = Callable[[Sequence[bytes]], Awaitable[Sequence[bytes | None]]]
"""Keys to verified blocks in the same order, None for one that is not available."""

_INLINE_BYTES: Final = 4096
"""Blocks that are decoded on the event loop: a thread would take longer than the 0.1 ms that they need."""
_PIECE_BYTES_MIN: Final = 64 * KIB
"""What a small leaf counts for in a window, so that one of 8 MiB has at most 128 of them."""


async def drive(walk: Walk[T], get: Get) -> T:
    """Runs a walk to its end. Raises what the walk or `get` raises."""
    blocks: Blocks | None = None
    while True:
        done, value = await _step(walk, blocks)
        if done:
            return value  # type: ignore[no-any-return]
        blocks = await get(value.keys)


async def stream(walk: Generator[Need | T, Blocks, None], get: Get) -> AsyncGenerator[T, None]:
    """Runs a walk that yields results between its needs."""
    blocks: Blocks | None = None
    while True:
        done, value = await _step(walk, blocks)
        if done:
            return
        blocks = ()
        if isinstance(value, Need):
            blocks = await get(value.keys)
        else:
            yield value


async def read_file(
    found: Resolved, offset: int, length: int, get: Get, window_bytes: int
) -> AsyncGenerator[bytes, None]:
    """The bytes of an opened file in order. One window is fetched while the one before it is handed out, so two are in
    memory. Close it (`aclosing`) to end a fetch that is under way. Raises DagError, and what `get` raises."""
    under_way: asyncio.Task[list[bytes]] | None = None
    try:
        async for window in _windows(stream(read_range(found.cid, found.node, offset, length), get), window_bytes):
            before, under_way = under_way, asyncio.create_task(_contents(window, get))
            for content in await before if before is not None else ():
                yield content
        for content in await under_way if under_way is not None else ():
            yield content
    finally:
        if under_way is not None:
            under_way.cancel()
            await asyncio.gather(under_way, return_exceptions=True)


async def _windows(batches: AsyncIterator[Pieces], window_bytes: int) -> AsyncIterator[list[Piece]]:
    """Pieces gathered to what is fetched at one time."""
    window: list[Piece] = []
    size = 0
    async for batch in batches:
        for piece in batch.pieces:
            piece_bytes = min(max(piece.block_bytes, _PIECE_BYTES_MIN), BLOCK_BYTES_MAX)
            if window and size + piece_bytes > window_bytes:
                yield window
                window, size = [], 0
            window.append(piece)
            size += piece_bytes
    if window:
        yield window


async def _contents(window: Sequence[Piece], get: Get) -> list[bytes]:
    keys = [piece.key for piece in window if piece.key is not None]
    blocks = iter(await get(keys) if keys else ())
    return [
        piece.data[piece.start : piece.stop] if piece.key is None else _cut(piece, piece.key, next(blocks))
        for piece in window
    ]


def _cut(piece: Piece, key: bytes, block: bytes | None) -> bytes:
    """The part of the leaf's content. Raises DagError when a parent has lied about its size."""
    if block is None:
        raise MissingBlockError(key)
    content = leaf_content(key, block)
    if len(content) != piece.content_bytes:
        raise DagError(f"{cids.to_text(key)} has {len(content)} bytes, its parent says {piece.content_bytes}")
    return content if piece.stop - piece.start == len(content) else content[piece.start : piece.stop]


async def _step(walk: Generator[Any, Blocks, Any], blocks: Blocks | None) -> tuple[bool, Any]:
    if sum(len(block) for block in blocks or () if block is not None) <= _INLINE_BYTES:
        return _advance(walk, blocks)
    return await asyncio.to_thread(_advance, walk, blocks)


def _advance(walk: Generator[Any, Blocks, Any], blocks: Blocks | None) -> tuple[bool, Any]:
    """(whether it has ended, what it yields or returns). A StopIteration must not leave a thread."""
    try:
        return False, next(walk) if blocks is None else walk.send(blocks)
    except StopIteration as end:
        return True, end.value
