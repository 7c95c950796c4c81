"""`Recipients` sends the calls of all pushes, within each peer's window (`Link`) and within the bandwidth limits.

It remembers two things about a peer, so that one bad machine delays only one write. A peer that has refused a call, or
was slower than another, is *passed over*: pushes try it last. A peer that has let a call run out of time, or whose
calls keep failing slowly, is *silent*: pushes leave it out until it has answered a probe (pusher.py).
"""

from __future__ import annotations

import asyncio
import math
import time
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final, TypeVar

import numpy as np

from ralnode.api import BlockKey, Liveness, NodeId, UnavailableError
from ralnode.api.limits import KIB, MIB, SECOND_COPY_WAIT_SECONDS
from ralnode.blocks.bandwidth import BandwidthLimit, Pacer
from ralnode.blocks.block_listing import NO_STATES
from ralnode.blocks.peer_calls import Method, PeerCalls
from ralnode.core.loop.peer_vectors import PeerVectors, SendRequest
from ralnode.engine.blockmap.block_rows import States
from ralnode.engine.pool_view import PoolView
from ralnode.files.push import messages
from ralnode.files.push.messages import NamesRequest, StoreAnswer, StoreRequest
from ralnode.vectors.message_forms import VectorField, short_bytes_max
from ralnode.vectors.version_vector import EMPTY_VECTOR, VersionVector

T = TypeVar("T")
HEDGE_SECONDS: Final = 0.3
"""The least time after which a push tries a further peer too. A hard disk that is awake has answered by then."""
SLOW_FAILURE_SECONDS: Final = 1.0
"""A call that fails sooner than this costs a write so little that every write may try it."""
_ASSUMED_BYTES_PER_SECOND: Final = 1_250_000
"""The speed of a peer that has not been measured lately, which is 10 Mbit/s."""
_WINDOW_MEMORY_SECONDS: Final = 5.0
"""The time for which a measured speed widens the window. A laptop may have moved to another network since."""
_HEDGE_MEMORY_SECONDS: Final = 60.0
"""The time for which a peer that was measured as slow is not tried in place of another."""
_WINDOW_PARTS: Final = 8
"""A peer gets as many bytes at once as it takes in this part of a call's timeout, which is about two seconds."""
_SLOW_PASSED_OVER_SECONDS: Final = 30.0
_REFUSED_PASSED_OVER_SECONDS: Final = 2.0
"""A refusal comes quickly, so the peer is soon tried again."""
_CHECKED_BYTES_PER_SECOND_MIN: Final = 4 * MIB
"""The slowest expected rate at which a peer reads blocks of 1 MiB for a check."""
_MERGED_SECONDS: Final = 1.0
"""The time for which a peer's merge is remembered. After that the peer has flushed the rows, and reports them itself."""
BULK_BYTES_MIN: Final = 64 * KIB
"""The size from which a call waits for room in the window. A smaller call says little about the speed of the link."""
_PING_SECONDS: Final = 3.0
"""The shortest time between two pings of a peer. A write can wait this much longer than `second_copy_wait`."""
_BULK_CALLS_MAX: Final = 3
"""The most large calls in flight to one peer. Each holds a thread of the transport, which other peers need too."""


class Recipients:
    """Each sending method raises RalnodeError or TimeoutError if its call fails. `wait_seconds` is the timeout of a
    call. If it is 0, only writes with `sync` push, and they get the default.
    """

    def __init__(
        self,
        calls: PeerCalls,
        limit: BandwidthLimit | None,
        vectors: PeerVectors,
        engine: PoolView,
        wait_seconds: float,
    ) -> None:
        self._peer_vectors = vectors
        self._engine = engine
        self._calls = calls
        self._own_pacer = limit.sending if limit else None
        self._links = defaultdict[NodeId, Link](Link)
        """A link for each member that was ever pushed to."""
        self._last_link = Link()
        """The link that has last taken a large call."""
        self._merged: dict[NodeId, tuple[VersionVector, float]] = {}
        """The version vector up to which each peer has last merged a push, and the monotonic time of its answer."""
        self.call_seconds = wait_seconds or SECOND_COPY_WAIT_SECONDS
        self._window_seconds = min(self.call_seconds, SECOND_COPY_WAIT_SECONDS) / _WINDOW_PARTS
        self.silent: set[NodeId] = set()
        self.on_silent: Callable[[NodeId], object] = lambda _node: None
        """A function that is called with each peer that falls silent."""
        self.counts = Counter[Method]()
        """The calls that peers have answered, by method."""

    # --- what is known of the peers -----------------------------------------------------------------------------------

    def takes_pushes(self, node: NodeId) -> bool:
        """Tell whether a peer is live and can be called. Gossip may suspect it only because pushes fill its link."""
        return self._calls.can_call(node, may_be_suspect=True)

    def checks_blocks(self, node: NodeId) -> bool:
        """Tell whether a peer is alive and can be called for `check_blocks`."""
        return self._calls.can_call(node)

    def is_ready(self, node: NodeId) -> bool:
        return node not in self.silent and self.takes_pushes(node)

    def is_passed_over(self, node: NodeId) -> bool:
        is_suspect = self._engine.liveness(node) is not Liveness.ALIVE
        return is_suspect or time.monotonic() < self._links[node].passed_over_until

    def pass_over(self, node: NodeId, seconds: float = _SLOW_PASSED_OVER_SECONDS) -> None:
        self._links[node].passed_over_until = time.monotonic() + seconds

    def is_late(self, node: NodeId, other: NodeId) -> bool:
        """Tell whether another peer would probably have answered a peer's oldest call by now. All bytes in flight
        count, because this machine's own link may be the slow one.
        """
        now = time.monotonic()
        flying_bytes = sum(link.flying_bytes for link in self._links.values())
        expected_seconds = flying_bytes / (
            self._links[other].bytes_per_second(since=now - _HEDGE_MEMORY_SECONDS) or math.inf
        )
        return self._links[node].waited_seconds(now) > HEDGE_SECONDS + 2 * expected_seconds

    def is_awaited(self, node: NodeId) -> bool:
        """Tell whether a peer's oldest call has taken longer than it does on a fast link."""
        return self._links[node].waited_seconds(time.monotonic()) > HEDGE_SECONDS

    def window_bytes(self, node: NodeId | None = None) -> int:
        """Return how many bytes may be in flight to a peer, or to the one that has last taken blocks."""
        link = self._last_link if node is None else self._links[node]
        speeds = [link.bytes_per_second(since=time.monotonic() - _WINDOW_MEMORY_SECONDS) or _ASSUMED_BYTES_PER_SECOND]
        speeds += [pacer.bytes_per_second for pacer in self._pacers_of(link)]
        return int(min(speeds) * self._window_seconds)

    def call_bytes_max(self, node: NodeId | None = None) -> int:
        """Return the most bytes of blocks for one call. Two such calls fill the window."""
        return min(self.window_bytes(node) // 2, messages.CONTENT_BYTES_MAX)

    def _pacers_of(self, link: Link) -> list[Pacer]:
        return [pacer for pacer in (self._own_pacer, link.pacer) if pacer is not None]

    # --- calls --------------------------------------------------------------------------------------------------------

    async def send_blocks(self, node: NodeId, method: Method, request: StoreRequest) -> StoreAnswer:
        """Send a request to store or preload blocks."""
        link = self._links[node]
        if request.blocks and link.has_failed_slowly:
            await self.ping(node)
        own_vector = self._engine.version_vector()

        def send(vector_field: VectorField) -> Awaitable[bytes]:
            return self._call(node, method, messages.encode_store(request._replace(vector_field=vector_field)))

        body = await self._request(node, own_vector, send)
        answer = messages.decode_store_answer(body, own_vector)
        if link.pacer is None or link.pacer.bytes_per_second != answer.bytes_per_second:
            link.pacer = Pacer(answer.bytes_per_second) if answer.bytes_per_second else None
        return answer

    def may_ping(self, node: NodeId) -> bool:
        """Tell whether a ping would show anything new. On a slow link, every step would otherwise ping every peer."""
        link = self._links[node]
        return self.is_ready(node) and not link.calls and time.monotonic() > link.pinged_at + _PING_SECONDS

    async def ping(self, node: NodeId) -> None:
        """Make a call without blocks, which any link carries at once."""
        self._links[node].pinged_at = time.monotonic()
        await self.send_blocks(node, Method.STORE_BLOCKS, StoreRequest())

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
        body = messages.encode_names(NamesRequest(lease))
        self._calls.call(node, Method.MERGE_NAMES, body, self.call_seconds).add_done_callback(_ignore)

    async def _request(self, node: NodeId, vector: VersionVector, send: SendRequest) -> bytes:
        """Make a call that carries a version vector. Any pages that must go ahead of it are treated like a call."""

        def await_pages(paging: Coroutine[Any, Any, VersionVector]) -> Awaitable[VersionVector]:
            def start(seconds: float) -> asyncio.Future[VersionVector]:
                return asyncio.create_task(asyncio.wait_for(paging, seconds))

            call = self._links[node].begin(short_bytes_max(vector), 0.0, time.monotonic())
            return self._exchange(node, call, start)

        return await self._peer_vectors.request(self._engine.peer(node), vector, send, await_pages)

    async def _call(self, node: NodeId, method: Method, body: bytes, work_seconds: float = 0.0) -> bytes:
        """Make a call as soon as the peer's window and the bandwidth limits allow it."""
        link = self._links[node]
        while not link.has_room(len(body), self.window_bytes(node)):
            link.call_ended.clear()
            await link.call_ended.wait()
            if node in self.silent:
                raise UnavailableError("the peer does not answer")
        call = link.begin(len(body), work_seconds, time.monotonic())
        try:
            if method in (Method.STORE_BLOCKS, Method.PRELOAD_BLOCKS):
                for pacer in self._pacers_of(link):
                    await pacer.take_first(len(body))
        except asyncio.CancelledError:
            link.end(call, time.monotonic(), has_succeeded=False)
            raise
        answer = await self._exchange(node, call, partial(self._calls.call, node, method, body))
        self.counts[method] += 1
        return answer

    async def _exchange(self, node: NodeId, call: Call, start: Callable[[float], asyncio.Future[T]]) -> T:
        """Wait for an exchange that `start` begins with the given timeout.

        The exchange goes on if the write stops waiting, because its outcome shows whether the peer works.
        """
        answer = start(self.call_seconds + call.work_seconds)
        answer.add_done_callback(partial(self._note_outcome, node, call))
        await asyncio.wait([answer])
        return answer.result()

    def _note_outcome(self, node: NodeId, call: Call, answer: asyncio.Future[Any]) -> None:
        link = self._links[node]
        now = time.monotonic()
        has_succeeded = not answer.cancelled() and answer.exception() is None
        link.end(call, now, has_succeeded=has_succeeded)
        had_failed_slowly = link.has_failed_slowly
        link.has_failed_slowly = not has_succeeded and now > call.began_at + SLOW_FAILURE_SECONDS
        if has_succeeded and call.size_bytes >= BULK_BYTES_MIN:
            self._last_link = link
        if has_succeeded or answer.cancelled():
            return
        self._merged.pop(node, None)
        self.pass_over(node, _SLOW_PASSED_OVER_SECONDS if link.has_failed_slowly else _REFUSED_PASSED_OVER_SECONDS)
        # On a slow link even a refusal of a large call takes long, so only a small one can confirm the failure.
        fails_slowly = had_failed_slowly and link.has_failed_slowly and call.size_bytes < BULK_BYTES_MIN
        if (fails_slowly or isinstance(answer.exception(), TimeoutError)) and node not in self.silent:
            self.silent.add(node)
            self.on_silent(node)


def _ignore(answer: asyncio.Future[bytes]) -> None:
    if not answer.cancelled():
        answer.exception()


@dataclass(eq=False, slots=True)
class Call:
    """A call that the peer has not answered yet."""

    size_bytes: int
    began_at: float
    work_seconds: float
    """The time that the peer may rightly spend on the call, apart from its transfer."""
    delivered_bytes: int
    """The link's count of delivered bytes when the call began."""
    span_start: tuple[float, int]
    """The time and the count from which this call measures the speed. They are those of the oldest large call that was
    in flight, since much of that call had crossed the link before this one began.
    """


@dataclass(eq=False, slots=True)
class Link:
    """Measures how fast one peer takes pushed blocks, and keeps the bytes in flight to what it takes in a moment.

    Every call therefore ends within a few seconds on a link of any speed, and a longer silence means that the peer is
    stuck. All times are monotonic seconds.
    """

    calls: set[Call] = field(default_factory=set)
    call_ended: asyncio.Event = field(default_factory=asyncio.Event)
    pacer: Pacer | None = None
    """The peer's bandwidth limit, if it has reported one."""
    passed_over_until: float = 0.0
    """Until this time, pushes try the peer only after the others."""
    has_failed_slowly: bool = False
    """Whether the last call took long to fail, as behind a firewall that drops packets."""
    pinged_at: float = float("-inf")
    _delivered_bytes: int = 0
    _bytes_per_second: float = 0.0
    _measured_at: float = float("-inf")

    @property
    def flying_bytes(self) -> int:
        return sum(call.size_bytes for call in self.calls)

    def bytes_per_second(self, since: float) -> float | None:
        """Return the speed at which the peer has last taken blocks, or None if it has taken none since this time."""
        return self._bytes_per_second if self._measured_at > since else None

    def has_room(self, size_bytes: int, window_bytes: int) -> bool:
        """Tell whether a call of this size may begin. One large call always may, however slow the peer is."""
        bulk_count = sum(call.size_bytes >= BULK_BYTES_MIN for call in self.calls)
        if size_bytes < BULK_BYTES_MIN or not bulk_count:
            return True
        return bulk_count < _BULK_CALLS_MAX and self.flying_bytes + size_bytes <= window_bytes

    def waited_seconds(self, now: float) -> float:
        """Return how long the oldest call has been waiting for its answer."""
        return max((now - call.began_at - call.work_seconds for call in self.calls), default=0.0)

    def begin(self, size_bytes: int, work_seconds: float, now: float) -> Call:
        starts = [(call.began_at, call.delivered_bytes) for call in self.calls if call.size_bytes >= BULK_BYTES_MIN]
        span_start = min(starts, default=(now, self._delivered_bytes))
        call = Call(size_bytes, now, work_seconds, self._delivered_bytes, span_start)
        self.calls.add(call)
        return call

    def end(self, call: Call, now: float, *, has_succeeded: bool) -> None:
        self.calls.discard(call)
        self.call_ended.set()
        if not has_succeeded:
            return
        self._delivered_bytes += call.size_bytes
        if call.size_bytes >= BULK_BYTES_MIN and now > call.began_at:
            # The calls that ended meanwhile have shared the link with this one.
            since, earlier_bytes = call.span_start
            self._bytes_per_second = (self._delivered_bytes - earlier_bytes) / (now - since)
            self._measured_at = now
