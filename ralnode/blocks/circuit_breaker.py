"""`PeerCircuitBreaker`: bounds how long a read of many files waits for peers that count as alive but do not answer.

Without it each file that only such a peer has would cost its own timeout. It holds for one bulk read, including the tasks
that this starts; other reads ask every live peer.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final, Literal, TypeAlias

from ralnode.api import NodeId

WASTED_SECONDS_MAX: Final = 20.0
"""Of failed requests in a row. One that a busy machine misses must not exclude it."""

SKIPPED_SECONDS: Final = 600.0
"""Ten times the longest timeout, so that asking again takes at most a tenth of a long read."""


Request: TypeAlias = Literal["have", "fetch"]
"""Counted apart: a peer whose disk hangs still answers `have`."""


class PeerCircuitBreaker:
    """Which peers one read has given up on. Times are seconds of one monotonic clock."""

    def __init__(self) -> None:
        self._wasted_seconds: dict[tuple[NodeId | None, Request], float] = {}
        self._skipped_until: dict[NodeId | None, float] = {}

    def answered(self, peer: NodeId | None, request: Request) -> None:
        self._wasted_seconds.pop((peer, request), None)

    def failed(self, peer: NodeId | None, request: Request, silent_since: float, now: float) -> None:
        wasted_seconds = self._wasted_seconds.get((peer, request), 0.0) + now - silent_since
        self._wasted_seconds[peer, request] = wasted_seconds
        if wasted_seconds >= WASTED_SECONDS_MAX:
            self._skipped_until[peer] = now + SKIPPED_SECONDS

    def skipped(self, now: float) -> set[NodeId | None]:
        """Return the peers that are not to be asked now."""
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
    """Return that of the bulk read under way; outside of one, a new one that skips nobody."""
    return _CURRENT.get() or PeerCircuitBreaker()
