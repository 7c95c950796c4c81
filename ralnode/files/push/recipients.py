"""`Recipients` sends the calls of all pushes, and remembers which peers to leave alone.

A peer that has failed a call is *spared* for a while, so that one slow machine delays only one write. Bandwidth limits
are enforced here too. A push never waits for bandwidth: blocks that would exceed a limit are left to replication.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from functools import partial
from typing import Any, Final, TypeVar

import numpy as np

from ralnode.api import BlockKey, NodeId, UnavailableError
from ralnode.api.limits import KIB, MIB
from ralnode.blocks.bandwidth import BandwidthLimit, Pacer
from ralnode.blocks.block_listing import NO_STATES
from ralnode.blocks.peer_calls import Method, PeerCalls
from ralnode.core.loop.peer_vectors import PeerVectors, SendRequest
from ralnode.engine.blockmap.block_rows import States
from ralnode.engine.cluster.features import BLOCK_CHECKS
from ralnode.engine.encoding.vectors import VectorField, short_bytes_max
from ralnode.engine.pool_view import PoolView
from ralnode.engine.version_vector import EMPTY_VECTOR, VersionVector
from ralnode.files.push import messages
from ralnode.files.push.messages import NamesRequest, StoreAnswer, StoreRequest

T = TypeVar("T")
SILENT_SPARED_SECONDS: Final = 30.0
"""The time for which a peer is spared after it has let a write wait in vain."""
REFUSED_SPARED_SECONDS: Final = 2.0
"""The time for which a peer is spared after a refusal or a failed connection. It is short, since both fail fast."""
_CALL_SECONDS: Final = 3.0
_BYTES_PER_SECOND_MIN: Final = 500_000
"""A call's timeout is `_CALL_SECONDS`, plus the time to send all unanswered calls to that peer at this rate."""
_CHECKED_BYTES_PER_SECOND_MIN: Final = 4 * MIB
"""The slowest expected rate at which a peer reads blocks of 1 MiB for a check."""
_FIRST_CALL_BYTES_MAX: Final = 64 * KIB
"""The most that is sent to a peer whose bandwidth limit is not known yet."""
_MERGED_SECONDS: Final = 1.0
"""The time for which a peer's merge is remembered. After that the peer has flushed the rows, and reports them itself."""


class Recipients:
    """Each sending method raises RalnodeError or TimeoutError if its call fails, and spares the peer."""

    def __init__(self, calls: PeerCalls, limit: BandwidthLimit | None, vectors: PeerVectors, engine: PoolView) -> None:
        self._peer_vectors = vectors
        self._engine = engine
        self._calls = calls
        self._limit = limit
        self._spared_until: dict[NodeId, float] = {}
        self._late_counts = Counter[NodeId]()
        """How many times in a row each peer has let a write wait in vain."""
        self._sending_bytes = Counter[NodeId]()
        self._pacers: dict[NodeId, Pacer | None] = {}
        """The bandwidth limit of each peer that has answered, or None if it has no limit."""
        self._merged: dict[NodeId, tuple[VersionVector, float]] = {}
        """The version vector up to which each peer has last merged a push, and the monotonic time of its answer."""
        self.call_seconds = _CALL_SECONDS
        self.counts = Counter[Method]()
        """The calls that peers have answered, by method."""

    def takes_pushes(self, node: NodeId) -> bool:
        """Tell whether a peer is alive and understands pushes, even if it is being spared."""
        return self._calls.can_call(node)

    def checks_blocks(self, node: NodeId) -> bool:
        """Tell whether a peer is alive and understands `check_blocks`."""
        return self._calls.can_call(node, BLOCK_CHECKS)

    def reads_short_forms(self, node: NodeId) -> bool:
        """Tell whether a peer understands the short forms of version vectors and deltas."""
        return self._peer_vectors.reads_short_forms(node)

    def is_ready(self, node: NodeId) -> bool:
        """Tell whether a peer takes pushes and is not being spared."""
        return self._calls.can_call(node) and self._spared_until.get(node, 0.0) <= time.monotonic()

    def is_limited(self, node: NodeId) -> bool:
        """Tell whether a known bandwidth limit applies to what this node sends to a peer."""
        return self._limit is not None or self._pacers.get(node) is not None

    def spare(self, node: NodeId, seconds: float) -> None:
        self._spared_until[node] = max(self._spared_until.get(node, 0.0), time.monotonic() + seconds)

    def note_late(self, node: NodeId) -> None:
        """Spare a peer for which a write has stopped waiting. The peer gets pushes again as soon as it answers,
        unless it was late for the previous write too.
        """
        if not self._sending_bytes[node]:  # the write was waiting for this node's own disk
            return
        self._late_counts[node] += self.is_ready(node)  # concurrent writes count once
        self.spare(node, SILENT_SPARED_SECONDS)

    async def send_blocks(self, node: NodeId, method: Method, request: StoreRequest) -> StoreAnswer:
        """Send a request to store or preload blocks. If a bandwidth limit forbids that, raise UnavailableError without
        sparing the peer.
        """
        if size_bytes := sum(len(block.data) for block in request.blocks):
            if node not in self._pacers and size_bytes > _FIRST_CALL_BYTES_MAX:
                await self.send_blocks(node, Method.STORE_BLOCKS, StoreRequest())
            self._take_bandwidth(node, size_bytes)
        own_vector = self._engine.version_vector()

        def send(vector_field: VectorField | None) -> Awaitable[bytes]:
            return self._call(node, method, messages.encode_store(request._replace(vector_field=vector_field)))

        if self.reads_short_forms(node):
            body = await self._request(node, own_vector, send)
        else:
            body = await send(None)
        answer = messages.decode_store_answer(body, own_vector)
        pacer, rate = self._pacers.get(node), answer.bytes_per_second
        if pacer is None or pacer.bytes_per_second != rate:
            self._pacers[node] = Pacer(rate) if rate else None
        return answer

    async def check_blocks(self, node: NodeId, keys: Sequence[BlockKey], write_began_at: float) -> States:
        """Return how a peer holds each block, once it has read those that it got before the monotonic time `write_began_at`.
        Damaged blocks are absent.
        """
        states = NO_STATES
        while rest := keys[len(states) : len(states) + messages.KEYS_MAX]:
            reading_seconds = min(len(rest), messages.CHECKED_AT_ONCE) * MIB / _CHECKED_BYTES_PER_SECOND_MIN
            body = messages.encode_check(rest, time.monotonic() - write_began_at)
            answer = await self._call(node, Method.CHECK_BLOCKS, body, messages.CHECK_SECONDS + reading_seconds)
            states = np.concatenate([states, messages.decode_check_answer(answer, len(rest))])
        return states

    async def send_names(
        self, node: NodeId, request: NamesRequest, base: VersionVector, reached: VersionVector
    ) -> bool:
        """Have a peer merge a delta, which takes it from the version vector `base` to `reached`, and end a lease. Return
        whether the lease had lasted.
        """

        def send(vector_field: VectorField) -> Awaitable[bytes]:
            body = messages.encode_names(request._replace(vector_field=vector_field))
            return self._call(node, Method.MERGE_NAMES, body)

        sent_vector = base if request.delta else EMPTY_VECTOR
        answer = await self._request(node, sent_vector, send)
        self._merged[node] = reached, time.monotonic()
        return messages.decode_names_answer(answer)

    def just_merged(self, node: NodeId) -> VersionVector:
        """Return the version vector that a peer has reached through a recent push, or an empty one."""
        vector, merged_at = self._merged.get(node, (EMPTY_VECTOR, 0.0))
        return vector if time.monotonic() < merged_at + _MERGED_SECONDS else EMPTY_VECTOR

    def end_lease(self, node: NodeId, lease: bytes) -> None:
        """End a lease without waiting for the answer. If the call is lost, the lease expires."""
        answer = self._calls.call(node, Method.MERGE_NAMES, messages.encode_names(NamesRequest(lease)), _CALL_SECONDS)
        answer.add_done_callback(_ignore)

    def _take_bandwidth(self, node: NodeId, size_bytes: int) -> None:
        own = self._limit.sending if self._limit else None
        pacers = [each for each in (own, self._pacers.get(node)) if each is not None]
        if not all(pacer.allows_now(size_bytes) for pacer in pacers):
            raise UnavailableError("a bandwidth limit does not allow this push now")
        for pacer in pacers:
            pacer.charge(size_bytes)

    async def _request(self, node: NodeId, vector: VersionVector, send: SendRequest) -> bytes:
        """Make a call that carries a version vector. Any pages that must go ahead of it are treated like a call."""

        def await_pages(paging: Coroutine[Any, Any, VersionVector]) -> Awaitable[VersionVector]:
            def start(seconds: float) -> asyncio.Future[VersionVector]:
                return asyncio.create_task(asyncio.wait_for(paging, seconds))

            return self._exchange(node, None, short_bytes_max(vector), start)

        return await self._peer_vectors.request(self._engine.peer(node), vector, send, await_pages)

    async def _call(self, node: NodeId, method: Method, body: bytes, work_seconds: float = 0.0) -> bytes:
        start = partial(self._calls.call, node, method, body)
        return await self._exchange(node, method, len(body), start, work_seconds)

    async def _exchange(
        self,
        node: NodeId,
        method: Method | None,
        size_bytes: int,
        start: Callable[[float], asyncio.Future[T]],
        work_seconds: float = 0.0,
    ) -> T:
        """Wait for a call, or for pages if `method` is None. `start` begins the exchange, and is given its timeout.

        The exchange goes on if the write stops waiting, because a late answer shows that the peer works.
        """
        self._sending_bytes[node] += size_bytes
        seconds = self.call_seconds + work_seconds + self._sending_bytes[node] / _BYTES_PER_SECOND_MIN
        answer = start(seconds)
        answer.add_done_callback(partial(self._note_outcome, node, method, size_bytes))
        try:
            await asyncio.wait([answer])
        except asyncio.CancelledError:
            answer.add_done_callback(partial(self._note_late_outcome, node))
            raise
        result = answer.result()
        if method is Method.MERGE_NAMES:
            self._late_counts.pop(node, None)
        return result

    def _note_outcome(self, node: NodeId, method: Method | None, size_bytes: int, answer: asyncio.Future[Any]) -> None:
        self._sending_bytes[node] -= size_bytes
        if answer.cancelled():
            return
        if (error := answer.exception()) is None:
            if method is not None:
                self.counts[method] += 1
            return
        self._merged.pop(node, None)
        if isinstance(error, TimeoutError):
            self.spare(node, SILENT_SPARED_SECONDS)
        elif method is not Method.MERGE_NAMES:  # names are refused for a moment whenever a feature is activated
            self.spare(node, REFUSED_SPARED_SECONDS)

    def _note_late_outcome(self, node: NodeId, answer: asyncio.Future[Any]) -> None:
        """Resume pushes to a peer that was late once. A refusal counts as an answer, since the lease has ended."""
        if self._late_counts[node] == 1 and not answer.cancelled() and not isinstance(answer.exception(), TimeoutError):
            self._spared_until.pop(node, None)


def _ignore(answer: asyncio.Future[bytes]) -> None:
    if not answer.cancelled():
        answer.exception()
