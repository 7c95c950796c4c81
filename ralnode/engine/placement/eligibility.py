"""`Eligibility` decides which nodes take part in a plan. `PlanScheduler` asks it before each plan.

Gossip reports a death within seconds, but a dead node keeps its share for a grace period, so that a reboot moves no
data. The period is `grace_seconds`, or `grace_last_copy_seconds` when some block may have only one replica left. An
announced absence extends it. A node that drains or leaves is dropped at once, and a laptop never takes part.

A full node cannot release the blocks that are planned for an absent one. If a write waits for their room, the full node
ends the grace period, and its record has the peers do the same.

A node that replaces another is planned under the other's id, and so takes over exactly its share. Two nodes can then
claim one id: the replaced node may return, or a second node may replace it too. One of them is planned under another id.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from ralnode.api import Instant, Liveness, NodeId, NodeInfo, PlanNode
from ralnode.engine.cluster.hosts import with_hosts

_START_SECONDS: Final = 30.0
"""The part of the shorter grace period that is always granted again after this node restarts."""


@dataclass(slots=True)
class _Absence:
    since: float
    """The monotonic time, in seconds, from which the grace period counts."""
    is_over: bool = False
    """Whether the node has been dropped from plans. It stays out until it returns, even though the longer grace period
    applies again when its replicas have been made elsewhere.
    """
    is_ended_for_room: bool = False
    """Whether this node has ended the grace period for a write of its own."""


class Eligibility:
    """Tracks how long each node has been absent, and selects the nodes to plan with."""

    def __init__(self, me: NodeId, grace_seconds: float, grace_last_copy_seconds: float) -> None:
        self.me = me
        self.grace_seconds = grace_seconds
        self.grace_last_copy_seconds = min(grace_last_copy_seconds, grace_seconds)
        self._absent: dict[NodeId, _Absence] = {}
        self._seen: set[NodeId] = set()
        """The nodes that have been present since this node started."""

    def observe(self, node: NodeId, liveness: Liveness, now: Instant) -> None:
        """Record a node's liveness. A suspect node is not absent; a node not heard from since this node started is."""
        if liveness.is_live:
            self._absent.pop(node, None)
            self._seen.add(node)
        elif node != self.me:
            self._absent.setdefault(node, _Absence(now.seconds))

    def dropped(self) -> list[NodeId]:
        """Return the absent nodes whose share has moved to others, sorted by id."""
        return sorted(node for node, absence in self._absent.items() if absence.is_over)

    def dropped_for_room(self) -> list[NodeId]:
        """Return the absent nodes that `drop_for_room` has dropped, sorted by id."""
        return sorted(node for node, absence in self._absent.items() if absence.is_ended_for_room)

    def drop_for_room(self, node: NodeId) -> bool:
        """End the grace period of an absent node for a waiting write. Return False if that changes nothing."""
        absence = self._absent.get(node)
        if absence is None or absence.is_ended_for_room:
            return False
        absence.is_over = True
        absence.is_ended_for_room = True
        return True

    def adopt_drops(self, id_prefixes: tuple[bytes, ...], for_room: tuple[bytes, ...] = ()) -> None:
        """Drop the nodes that a live peer has dropped, unless this node has seen them since its start.

        A node that joins or returns cannot know for how long they have been absent, and would wait for them anew.
        The nodes that the peer has dropped `for_room` are dropped even if this node has seen them.
        """
        for node, absence in self._absent.items():
            is_unseen = node not in self._seen
            if node.startswith(for_room) or (is_unseen and node.startswith(id_prefixes)):
                absence.is_over = True

    def waited(self, now: Instant) -> Mapping[NodeId, int]:
        """Return how long each node has been absent, for `resume` to take after a restart.

        The seconds are rounded down to tens. The full grace period means that the node has been dropped.
        """
        waited = {}
        for node, absence in self._absent.items():
            seconds = min(self.grace_seconds - 10, now.seconds - absence.since)
            waited[node] = int(self.grace_seconds if absence.is_over else max(0.0, seconds)) // 10 * 10
        return waited

    def resume(self, waited: Mapping[NodeId, int], now: Instant) -> None:
        """Restore the absences that `waited` returned, so that a restart does not begin the grace periods anew. Nodes
        that were not dropped yet keep some time, because all machines may be starting together.
        """
        most_seconds = max(0.0, self.grace_last_copy_seconds - _START_SECONDS)
        for node, absence in self._absent.items():
            seconds = waited.get(node, 0)
            absence.is_over = seconds >= self.grace_seconds
            absence.since = now.seconds - min(seconds, most_seconds)

    def repair_at(self, info: NodeInfo, now: Instant, *, is_urgent: bool) -> float | None:
        """Return the monotonic time at which an absent node's share moves to others, or None if it is present or
        takes no copies.
        """
        absence = self._absent.get(info.id)
        if absence is None or not info.takes_copies:
            return None
        if absence.is_over:
            return now.seconds
        grace = self.grace_last_copy_seconds if is_urgent else self.grace_seconds
        announced = max(0, info.away_until_ms - now.unix_ms) / 1000
        return max(absence.since + grace, now.seconds + announced if announced else 0.0)

    def is_absent(self, node: NodeId) -> bool:
        return node in self._absent

    def nodes(
        self,
        infos: Iterable[NodeInfo],
        has_left: Callable[[NodeId], bool],
        now: Instant,
        *,
        is_urgent: bool,
    ) -> tuple[tuple[PlanNode, ...], tuple[NodeId, ...], float]:
        """Return the planner's nodes sorted by id, the real id of each, and the monotonic time at which the next node
        drops out (infinite if none will).

        `is_urgent` means that some block may have only one replica left, so the shorter grace period applies.
        """
        eligible: list[NodeInfo] = []
        next_change = float("inf")
        for info in infos:
            leaves_at = self.repair_at(info, now, is_urgent=is_urgent)
            if leaves_at is not None and leaves_at <= now.seconds:
                self._absent[info.id].is_over = True
                continue
            if not info.takes_copies or has_left(info.id):
                continue
            next_change = min(next_change, leaves_at if leaves_at is not None else next_change)
            eligible.append(info)
        chosen = _by_claimed_id(eligible)
        chosen |= self._by_spare_id(eligible, chosen)
        ids = sorted(chosen)
        planned = [chosen[each] for each in ids]
        nodes = (PlanNode(each, chosen[each].room_bytes, chosen[each].zone) for each in ids)
        return with_hosts(nodes, planned), tuple(info.id for info in planned), next_change

    def _by_spare_id(self, eligible: Sequence[NodeInfo], chosen: Mapping[NodeId, NodeInfo]) -> dict[NodeId, NodeInfo]:
        """Give an unused id to each node that has lost its claim, so that no online node is left out of the plan.

        A replaced node is planned only while it is online, since its successor must not wait for it.
        """
        spare = {}
        for info in eligible:
            if chosen[info.replaces or info.id].id == info.id:
                continue
            if info.id not in chosen:
                spare[info.id] = info
            elif not self.is_absent(info.id):
                spare[hashlib.sha256(info.id).digest()] = info
        return spare


def _by_claimed_id(infos: Sequence[NodeInfo]) -> dict[NodeId, NodeInfo]:
    """Return the node that gets each claimed id. A successor wins against the id's owner, and against those before it in `infos`."""
    owners = {info.id: info for info in infos if not info.replaces}
    return owners | {info.replaces: info for info in infos if info.replaces}
