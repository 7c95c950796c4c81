"""`PullSchedule` puts off the pulls of the namespace that would probably bring nothing. `Cluster` asks it.

A node pulls from a peer whose vector digest differs from its own. During a burst the digests nearly always differ,
mostly because the peer is behind. Such a pull is put off but never dropped, since the peer may be the only one with
the rows of a writer that has gone offline.
"""

from __future__ import annotations

from typing import Final

from ralnode.api import NodeId
from ralnode.engine.burst import BurstDetector

_INTERVAL_SECONDS: Final = 5.0
"""During a burst, a peer that has announced nothing is pulled from this often."""
_NEVER: Final = float("inf")


class PullSchedule:
    def __init__(self, burst: BurstDetector) -> None:
        self._burst = burst
        self._turn_at: dict[NodeId, float] = {}
        """For each peer, the time from which a burst no longer delays the next pull."""
        self._postponed: set[NodeId] = set()

    @property
    def wake_at(self) -> float:
        return min(map(self._due_at, self._postponed), default=_NEVER)

    def admit_next(self, peer: NodeId) -> None:
        """Let the next pull from this peer begin at once."""
        self._turn_at.pop(peer, None)
        self._postponed.discard(peer)

    def admit(self, peer: NodeId, now_seconds: float) -> bool:
        """Tell whether to pull from a peer now. If not, `take_due` names the peer later."""
        if now_seconds < self._due_at(peer):
            self._postponed.add(peer)
            return False
        self._postponed.discard(peer)
        self._turn_at[peer] = now_seconds + _INTERVAL_SECONDS
        return True

    def take_due(self, now_seconds: float) -> list[NodeId]:
        """Return the peers whose postponed pulls are due. The next pull from each is admitted."""
        due = sorted(peer for peer in self._postponed if now_seconds >= self._due_at(peer))
        for peer in due:
            self.admit_next(peer)
        return due

    def _due_at(self, peer: NodeId) -> float:
        return min(self._turn_at.get(peer, -_NEVER), self._burst.ends_at)
