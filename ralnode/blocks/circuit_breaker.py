"""Limits how long a read of many files waits for peers that count as alive but do not answer.

Without a circuit breaker, each file on such a peer would cost its own timeout. A download enters `bulk_read`, and
`BlockFinder` then consults and updates the shared breaker, also in the tasks that the download starts. Other reads ask
every live peer.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final, Literal, TypeAlias

from ralnode.api import NodeId

WASTED_SECONDS_MAX: Final = 20.0
"""A peer is skipped once consecutive failed requests have wasted this much time. One request that a busy machine misses
must not exclude it.
"""

SKIPPED_SECONDS: Final = 600.0
"""The time for which a peer is skipped. It is ten times the longest timeout, so that retries take at most a tenth of a
long read.
"""


Request: TypeAlias = Literal["have", "fetch"]
"""The kinds of request, which are counted separately: a peer whose disk hangs still answers have requests."""


class PeerCircuitBreaker:
    """Tracks the peers that one bulk read has given up on. Times are seconds of one monotonic clock."""

    def __init__(self) -> None:
        self._wasted_seconds: dict[tuple[NodeId | None, Request], float] = {}
        self._skipped_until: dict[NodeId | None, float] = {}

    def answered(self, peer: NodeId | None, request: Request) -> None:
        """Record a successful request, which resets the peer's wasted time for that kind of request."""
        self._wasted_seconds.pop((peer, request), None)

    def failed(self, peer: NodeId | None, request: Request, silent_since: float, now: float) -> None:
        """Record a failed request. Skip the peer from now on if its failures have wasted too much time."""
        wasted_seconds = self._wasted_seconds.get((peer, request), 0.0) + now - silent_since
        self._wasted_seconds[peer, request] = wasted_seconds
        if wasted_seconds >= WASTED_SECONDS_MAX:
            self._skipped_until[peer] = now + SKIPPED_SECONDS

    def skipped(self, now: float) -> set[NodeId | None]:
        """Return the peers that must not be asked now."""
        return {peer for peer, until in self._skipped_until.items() if until > now}


_CURRENT: Final[ContextVar[PeerCircuitBreaker | None]] = ContextVar("patience", default=None)


@contextmanager
def bulk_read() -> Iterator[None]:
    """Let all reads inside share one `PeerCircuitBreaker`."""
    token = _CURRENT.set(PeerCircuitBreaker())
    try:
        yield
    finally:
        _CURRENT.reset(token)


def current_breaker() -> PeerCircuitBreaker:
    """Return the breaker of the current bulk read. Outside a bulk read, return a new breaker that skips no peer."""
    return _CURRENT.get() or PeerCircuitBreaker()
