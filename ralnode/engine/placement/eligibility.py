"""Which nodes the planner reckons with: membership in minutes, beside gossip's liveness in seconds.

A node leaves the placement view by draining or leaving, or some time after it died: `grace_seconds` while every block
has two copies left, `grace_last_copy_seconds` when one may have only one. An announced absence moves nothing. A
reboot shorter than the grace therefore moves no byte. A node that replaces another is planned with the other's id, and so
takes over its very share. Pure.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from ralnode.api import Instant, Liveness, NodeId, NodeInfo, PlanNode
from ralnode.engine.cluster.hosts import with_hosts

_START_SECONDS: Final = 30.0


@dataclass(slots=True)
class _Absence:
    since: float
    is_over: bool = False
    """The node has left the plan, and stays out until it is back: once its copies are made elsewhere the grace is long again."""


class Eligibility:
    """Knows since when each node is dead and decides who is in."""

    def __init__(self, me: NodeId, grace_seconds: float, grace_last_copy_seconds: float) -> None:
        self.me = me
        self.grace_seconds = grace_seconds
        self.grace_last_copy_seconds = min(grace_last_copy_seconds, grace_seconds)
        self._absent: dict[NodeId, _Absence] = {}

    def observe(self, node: NodeId, liveness: Liveness, now: Instant) -> None:
        """Suspicion is not absence; a node not heard of since our own start counts as absent from then on."""
        if liveness in (Liveness.ALIVE, Liveness.SUSPECT):
            self._absent.pop(node, None)
        elif node != self.me:
            self._absent.setdefault(node, _Absence(now.seconds))

    def waited(self, now: Instant) -> Mapping[NodeId, int]:
        """For how many seconds each has been absent, in steps of ten up to the grace, which says that it is out; `resume` takes it
        after a restart."""
        waited = {}
        for node, absence in self._absent.items():
            seconds = min(self.grace_seconds - 10, now.seconds - absence.since)
            waited[node] = int(self.grace_seconds if absence.is_over else max(0.0, seconds)) // 10 * 10
        return waited

    def resume(self, waited: Mapping[NodeId, int], now: Instant) -> None:
        """A restart does not make the others wait anew. Some time is left in any case: all machines may be starting."""
        most_seconds = max(0.0, self.grace_last_copy_seconds - _START_SECONDS)
        for node, absence in self._absent.items():
            seconds = waited.get(node, 0)
            absence.is_over = seconds >= self.grace_seconds
            absence.since = now.seconds - min(seconds, most_seconds)

    def repair_at(self, info: NodeInfo, now: Instant, *, is_urgent: bool) -> float | None:
        """Monotonic seconds at which a dead node's share moves on; None while it is alive, and when it was drained."""
        absence = self._absent.get(info.id)
        if absence is None or info.draining:
            return None
        if absence.is_over:
            return now.seconds
        grace = self.grace_last_copy_seconds if is_urgent else self.grace_seconds
        announced = max(0, info.away_until_ms - now.unix_ms) / 1000
        return max(absence.since + grace, now.seconds + announced if announced else 0.0)

    def is_absent(self, node: NodeId) -> bool:
        return node in self._absent

    def nodes(
        self, infos: Iterable[NodeInfo], has_left: Callable[[NodeId], bool], now: Instant, *, is_urgent: bool
    ) -> tuple[tuple[PlanNode, ...], tuple[NodeId, ...], float]:
        """(the planner's nodes, sorted by id; who each of them is; the monotonic time at which the next will drop out, inf: none).
        `is_urgent`: a last copy may be all that is left of a block."""
        chosen: dict[NodeId, tuple[PlanNode, NodeInfo]] = {}
        next_change = float("inf")
        for info in infos:
            leaves_at = self.repair_at(info, now, is_urgent=is_urgent)
            if leaves_at is not None and leaves_at <= now.seconds:
                self._absent[info.id].is_over = True
                continue
            if info.draining or has_left(info.id):
                continue
            next_change = min(next_change, leaves_at if leaves_at is not None else next_change)
            known_as = info.replaces or info.id
            if known_as not in chosen or info.replaces:
                chosen[known_as] = (PlanNode(known_as, info.room_bytes, info.zone), info)
        ordered = [chosen[known_as] for known_as in sorted(chosen)]
        planned = [info for _, info in ordered]
        return with_hosts((node for node, _ in ordered), planned), tuple(info.id for info in planned), next_change
