"""Turns a peer's CAR response into batches of verified blocks. `HttpTransport` runs these functions in the worker
thread that reads the response, where hashing releases the GIL, and receives the batches through a `Handover`.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from http.client import HTTPResponse
from typing import Final

from ralnode.api import BadBlockError, Block, BlockKey, Keys, PeerError, Root, limits
from ralnode.dag import cid as cids
from ralnode.dag.errors import DagError
from ralnode.dag.interior import InteriorVerifier
from ralnode_transport_http import bounds
from ralnode_transport_http.handover import Handover
from ralnode_transport_http.sections import Sections

_BATCH_BYTES: Final = limits.PUT_BATCH_BYTES // 2
"""The size of a batch. It is half a put, because one batch is consumed while the next is read."""
_HURRY_SECONDS: Final = 0.5
"""The time after which a waiting consumer gets an incomplete batch, so that a slow link does not look dead."""


def check_blocks(keys: Keys) -> Callable[[Block], None]:
    """Return a check that raises BadBlockError unless a block has one of these short keys, matches its hash, and comes
    only once.
    """
    allowed = dict.fromkeys(keys.tolist(), bounds.ALIKE_BLOCKS_MAX)
    seen: set[BlockKey] = set()

    def check(block: Block) -> None:
        short = cids.short_key(block.key)
        if not allowed.get(short) or block.key in seen:
            raise BadBlockError(f"block {cids.to_text(block.key)} was sent unasked or twice")
        if not cids.verify(block.key, block.data):
            raise BadBlockError(f"a block does not hash to its CID {cids.to_text(block.key)}")
        allowed[short] -= 1
        seen.add(block.key)

    return check


def check_interior(root: Root) -> Callable[[Block], None]:
    """Return a check that raises BadBlockError unless the blocks are the interior nodes of `root`, in their order."""
    verifier = InteriorVerifier(root, limits.LEAVES_PER_SOURCE_MAX)

    def check(block: Block) -> None:
        try:
            verifier.add(block)
        except DagError as error:
            raise BadBlockError(str(error)) from None

    return check


def read_blocks(response: HTTPResponse, count_received: Callable[[int], None]) -> Iterator[Block]:
    """Yield the unverified blocks of a CAR body. Raise PeerError if the CAR is malformed or ends within a section."""

    def read_into(buffer: memoryview) -> int:
        size_bytes = response.readinto(buffer)
        count_received(size_bytes)
        return size_bytes

    sections = Sections(read_into)
    try:
        sections.read_header()
        while (block := sections.next_block()) is not None:
            yield block
    except DagError as error:
        raise PeerError(f"the peer's CAR stream is malformed: {error}") from None


def hand_over(blocks: Iterator[Block], check: Callable[[Block], None], to: Handover[list[Block]]) -> None:
    """Check each block, and pass the blocks on in batches. If a block is bad or the stream breaks off, pass on the
    earlier blocks before raising.
    """
    batch: list[Block] = []
    size_bytes, since = 0, time.monotonic()
    try:
        for block in blocks:
            check(block)
            if size_bytes + len(block.data) > _BATCH_BYTES:
                to.give(batch)
                batch, size_bytes, since = [], 0, time.monotonic()
            batch.append(block)
            size_bytes += len(block.data)
            is_late = time.monotonic() - since > _HURRY_SECONDS and to.is_awaited
            if is_late or len(batch) >= limits.PUT_BATCH_BLOCKS:
                to.give(batch)
                batch, size_bytes, since = [], 0, time.monotonic()
    finally:
        if batch:
            to.give(batch)
