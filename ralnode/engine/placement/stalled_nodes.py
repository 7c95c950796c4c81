"""`StallDetector` finds nodes that offer space but store nothing, so that `PlanScheduler` can plan without them. Such a
node may be a fake, or may have died before it got its first block.

A live node that is given blocks and has stored none after the grace period of a dead node is left out for a while. No
node leaves itself out, so a node that is merely slow keeps fetching, and counts again for everybody once it has one
block.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from ralnode.api import Instant, NodeId, NodeInfo, Report
from ralnode.engine.cluster.membership import Membership

_NEVER: Final = float("inf")
_REST_PARTS: Final = 8
"""The multiple of `timeout_seconds` for which a stalled node is left out before it is tried again."""


class StallDetector:
    def __init__(self, membership: Membership, timeout_seconds: float) -> None:
        self._membership = membership
        self._timeout_seconds = timeout_seconds
        self._waited_for: dict[NodeId, float] = {}
        """The nodes that have nothing of their share, each with the time at which the wait began."""
        self._left_out: dict[NodeId, float] = {}
        """The stalled nodes, each with the time until which it is left out."""

    def among(
        self, infos: Collection[NodeInfo], given: Collection[NodeId], now: Instant
    ) -> tuple[frozenset[NodeId], float]:
        """Return the nodes to leave out, and the monotonic time of the next check (infinite if only a change calls for
        one).

        `given` are the nodes to which the active plan gives blocks. It is empty when the pool has no files.
        """
        empty = {info.id for info in infos if not info.copy_bytes and info.id != self._membership.me}
        dead = frozenset(filter(self._membership.has_died, empty))  # nothing is saved by waiting for their return
        hopeless = {info.id for info in infos if _has_nothing_to_fetch(info.report)}
        idle = {node for node in empty - hopeless if node in given and self._membership.is_live(node)}
        if self._waited_for.keys() - empty:  # many that fill from one node get their first blocks in turn
            self._waited_for.clear()
        self._waited_for = {node: self._waited_for.get(node, now.seconds) for node in idle}
        for node, since in self._waited_for.items():
            if now.seconds >= since + self._timeout_seconds:
                self._left_out[node] = now.seconds + _REST_PARTS * self._timeout_seconds
        self._left_out = {
            node: at for node, at in self._left_out.items() if given and at > now.seconds and node in empty
        }
        waits = [at + self._timeout_seconds for node, at in self._waited_for.items() if node not in self._left_out]
        return dead | frozenset(self._left_out), min([*waits, *self._left_out.values()], default=_NEVER)


def _has_nothing_to_fetch(report: Report) -> bool:
    """Tell whether a node has a share, and lacks only blocks that nobody has. Reports leave out those of the trash."""
    return bool(report.planned_count or report.missing_count) and report.missing_count <= report.nowhere_count
