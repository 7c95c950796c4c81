"""Nodes that promise room and take nothing: invented ones, and honest ones that died before they had anything.

A plan gives each node blocks by the room that it offers. One that has taken none of them after the time that a dead one would get
is left out for a while. Each node counts itself, so one that is merely slow goes on fetching, and counts for everybody with its first
block. Pure.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from ralnode.api import Instant, NodeId, NodeInfo, Report
from ralnode.engine.cluster.membership import Membership

_NEVER: Final = float("inf")
_REST_PARTS: Final = 8
"""So many times the patience it is left out, until it is given something again."""


class StallDetector:
    def __init__(self, membership: Membership, patience_seconds: float) -> None:
        self._membership = membership
        self._patience_seconds = patience_seconds
        self._waited_for: dict[NodeId, float] = {}
        """Nodes that have nothing of what the plan gives them, and since when."""
        self._left_out: dict[NodeId, float] = {}
        """Until when."""

    def among(
        self, infos: Collection[NodeInfo], given: Collection[NodeId], now: Instant
    ) -> tuple[frozenset[NodeId], float]:
        """Whom to leave out, and the monotonic time at which to look again (inf: when something has changed). `given`: the nodes to
        which the plan in force gives blocks; none when there are no files."""
        empty = {info.id for info in infos if not info.copy_bytes and info.id != self._membership.me}
        dead = frozenset(filter(self._membership.has_died, empty))  # nothing is saved by waiting for their return
        hopeless = {info.id for info in infos if _has_nothing_to_fetch(info.report)}
        idle = {node for node in empty - hopeless if node in given and self._membership.is_live(node)}
        if self._waited_for.keys() - empty:  # many that fill from one node get their first blocks in turn
            self._waited_for.clear()
        self._waited_for = {node: self._waited_for.get(node, now.seconds) for node in idle}
        for node, since in self._waited_for.items():
            if now.seconds >= since + self._patience_seconds:
                self._left_out[node] = now.seconds + _REST_PARTS * self._patience_seconds
        self._left_out = {
            node: at for node, at in self._left_out.items() if given and at > now.seconds and node in empty
        }
        waits = [at + self._patience_seconds for node, at in self._waited_for.items() if node not in self._left_out]
        return dead | frozenset(self._left_out), min([*waits, *self._left_out.values()], default=_NEVER)


def _has_nothing_to_fetch(report: Report) -> bool:
    """Tell whether a node has a share, and lacks only blocks that nobody has. Reports leave out those of the trash."""
    return bool(report.planned_count or report.missing_count) and report.missing_count <= report.nowhere_count
