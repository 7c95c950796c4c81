"""`CloneDetector` notices when two machines use the same node key, from the run numbers in their sync messages.

A run that has ended never sends again. Two runs that take turns are therefore clones which cannot reach each other;
clones that can reach each other settle the matter themselves (see own_clone.py). The status shows the warning.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from ralnode.api import NodeId
from ralnode.api.limits import AUTHORS_MAX

_LATE_SECONDS: Final = 60.0
"""The time after a new run's first message in which a message of the previous run may still arrive. It is twice the
limit of an exchange.
"""
_WARNING_SECONDS: Final = 600.0
"""The time for which a node counts as cloned after its earlier run was last heard."""


class _Runs(NamedTuple):
    """The latest two run numbers of a node, and the time since which the later one is known."""

    earlier: int | None
    later: int
    since: float


class CloneDetector:
    """The recent runs of all nodes that exchange state with this node."""

    def __init__(self) -> None:
        self._runs: dict[NodeId, _Runs] = {}
        self._doubled_at: dict[NodeId, float] = {}

    def heard(self, node: NodeId, run: int, now_seconds: float) -> None:
        known = self._runs.get(node)
        if known is not None and run == known.earlier and now_seconds > known.since + _LATE_SECONDS:
            self._doubled_at[node] = now_seconds
        elif known is None or run not in known[:2]:
            if known is None and len(self._runs) >= AUTHORS_MAX:
                gone = next(iter(self._runs))
                del self._runs[gone]
                self._doubled_at.pop(gone, None)
            self._runs[node] = _Runs(known.later if known else None, run, now_seconds)

    def is_cloned(self, node: NodeId, now_seconds: float) -> bool:
        return now_seconds < self._doubled_at.get(node, float("-inf")) + _WARNING_SECONDS
