"""Whether two machines speak as one node, seen by a third. Pure.

A run that is over never speaks again: not after a restart, not from another address. Two that take turns are two machines
on copies of one disk that cannot reach each other; those that can settle it between them.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from ralnode.api import NodeId
from ralnode.api.limits import AUTHORS_MAX

_LATE_SECONDS: Final = 60.0
"""A message of a run that has ended may arrive so long after the first of the next: twice what an exchange may take."""
_WARNING_SECONDS: Final = 600.0
"""After the last turn it is taken for settled."""


class _Runs(NamedTuple):
    """The latest two of a node, and since when the later one is known."""

    earlier: int | None
    later: int
    since: float


class CloneDetector:
    """Of all nodes that exchange with this one."""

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
