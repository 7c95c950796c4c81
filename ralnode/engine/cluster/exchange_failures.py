"""`FailureStreaks` tracks the peers with which one kind of exchange keeps failing, although gossip hears them. The
engine keeps one for anti-entropy and one for namespace pulls, and reports lasting streaks as problems.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from ralnode.api import NodeId

LASTING_SECONDS: Final = 15.0
"""The time from a streak's first failure to its last after which it counts. That is longer than a restart, and than
gossip takes to declare a peer dead.
"""
RETRY_SECONDS: Final = 4.0


class _Streak(NamedTuple):
    first_at: float
    last_at: float
    reason: str


class FailureStreaks:
    def __init__(self) -> None:
        self._streaks: dict[NodeId, _Streak] = {}

    def failed(self, peer: NodeId, reason: str, now_seconds: float) -> None:
        first_at = self._streaks[peer].first_at if peer in self._streaks else now_seconds
        self._streaks[peer] = _Streak(first_at, now_seconds, reason)

    def clear(self, peer: NodeId) -> None:
        self._streaks.pop(peer, None)

    def lasting(self) -> Mapping[NodeId, str]:
        """Return the latest reason for each peer whose failures have lasted."""
        streaks = self._streaks.items()
        return {peer: each.reason for peer, each in streaks if each.last_at - each.first_at >= LASTING_SECONDS}
