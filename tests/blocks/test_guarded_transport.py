"""Any exception that a peer's response causes in a transport is counted, and reaches callers as an error that they
expect.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from typing import Any, cast

import pytest

from ralnode.api import Address, Block, Peer, PeerError, Transport, UnavailableError
from ralnode.blocks.guarded_transport import GuardedTransport
from ralnode.engine.cluster.fault_boundary import REFUSED, UNFORESEEN, PeerFaultBoundary

PEER = Peer(b"a" * 32, (Address("10.0.0.1", 1),))
BLOCK = Block(b"key", b"data")


class Failing:
    """A transport that raises on every response of its peer."""

    port = 7

    def __init__(self, error: Exception) -> None:
        self.error = error
        self.closed = 0

    async def sync(self, *_: Any) -> Any:
        raise self.error

    command = has_block = fetch_block = sync

    async def fetch_blocks(self, *_: Any) -> AsyncIterator[Sequence[Block]]:
        try:
            yield [BLOCK]
            raise self.error
        finally:
            self.closed += 1

    fetch_interior = fetch_blocks


@pytest.mark.parametrize(
    ("error", "seen", "counted"),
    [
        (OverflowError("infinity"), PeerError, {UNFORESEEN: 1, REFUSED: 0}),
        (MemoryError(), PeerError, {UNFORESEEN: 1, REFUSED: 0}),
        (PeerError("bad bytes"), PeerError, {UNFORESEEN: 0, REFUSED: 1}),
        (UnavailableError("gone"), UnavailableError, {UNFORESEEN: 0, REFUSED: 0}),
        (TimeoutError(), TimeoutError, {UNFORESEEN: 0, REFUSED: 0}),
    ],
)
@pytest.mark.parametrize("ask", ["sync", "command", "has_block", "fetch_block", "fetch_blocks", "fetch_interior"])
async def test_an_answer_that_nobody_had_foreseen_is_the_peers_fault(
    ask: str, error: Exception, seen: type[Exception], counted: dict[str, int]
) -> None:
    boundary, failing = PeerFaultBoundary(), Failing(error)
    transport = cast("Transport", GuardedTransport(cast("Transport", failing), boundary))
    found: list[Block] = []
    with pytest.raises(seen):
        if ask.startswith("fetch_") and ask != "fetch_block":
            async for batch in getattr(transport, ask)(PEER, b"root"):
                found += batch
        else:
            await getattr(transport, ask)(PEER, b"body")
    assert boundary.counts == counted
    assert failing.closed == len(found)
    assert transport.port == 7


async def test_a_stream_that_is_left_early_is_closed() -> None:
    failing = Failing(OSError())
    stream = GuardedTransport(cast("Transport", failing), PeerFaultBoundary()).fetch_interior(PEER, b"root")
    assert await anext(stream) == [BLOCK]
    await cast(Any, stream).aclose()
    assert failing.closed == 1
