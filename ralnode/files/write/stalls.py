"""Tells whether room is still coming for the writes that wait on this node, and if not, why not.

Admission lets a write wait for as long as blocks move. `StallClock` measures the time since they last did, and the
functions here word the remedy for a write that is refused.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from ralnode.api import Liveness, NodeInfo, Usage
from ralnode.api.limits import KIB
from ralnode.engine.health.pool_status import has_left
from ralnode.engine.pool_view import PoolView
from ralnode.util.phrases import listed

_FREED_BYTES_MIN: Final = 256 * KIB
"""The least room that counts as progress. The size of the databases varies by less, although no block moves."""


class StallClock:
    """Records when this node last made progress towards free space. All waiting writes share the clock, so that their
    timeouts run at the same time and do not add up.

    Progress means that this node has freed space, or that its peers have fewer bytes left to fetch. The peers must
    fetch this node's surplus replicas before it can release them.
    """

    def __init__(self) -> None:
        self.moved_at = float("-inf")
        self._least_taken_bytes = 0
        self._backlog_bytes = 0

    def begin(self, usage: Usage) -> None:
        """Record the store's usage as the baseline for the group of blocks that now begins to wait."""
        self._least_taken_bytes, self._backlog_bytes = _taken_bytes(usage), 0

    def observe(self, usage: Usage, backlog_bytes: int, now_seconds: float) -> None:
        """Record the present figures. `backlog_bytes` is the result of `peers_backlog_bytes`."""
        if _taken_bytes(usage) <= self._least_taken_bytes - _FREED_BYTES_MIN:
            self._least_taken_bytes, self.moved_at = _taken_bytes(usage), now_seconds
        # A backlog that falls to nothing is no sign of progress, because every small write elsewhere does that.
        if 0 < backlog_bytes < self._backlog_bytes:
            self.moved_at = now_seconds
        self._backlog_bytes = backlog_bytes


def _taken_bytes(usage: Usage) -> int:
    return usage.used_bytes - usage.cache_bytes


def peers_backlog_bytes(engine: PoolView) -> int:
    """Return how much the storing peers have yet to fetch, or 0 if their fetching cannot make room on this node."""
    if not engine.table.figures().has_surplus or needed_machines(engine):
        return 0
    return sum(info.report.missing_bytes for info in map(engine.node, engine.live_storing()) if info)


def offline_advice(engine: PoolView) -> str:
    """Return the advice on the storing machines that are off or locked, or an empty string if there are none."""
    locked = engine.locked_names()
    unlock = f"Unlock {listed(sorted(locked))} with `sudo ralnode disk unlock`. " if locked else ""
    names = [info.name for info in _offline(engine) if info.name not in locked]
    return f"{unlock}Switch on {listed(names)}, which {_is_or_are(names)} offline. " if names else unlock


def describe_stall(engine: PoolView) -> str:
    """Say why no room is coming on this node although the pool has room, and what to do about it."""
    if names := [info.name for info in needed_machines(engine)]:
        state, action = ("locked", "Unlock") if engine.locked_names().issuperset(names) else ("offline", "Switch on")
        reason = f"cannot hand its files over while {listed(names)} {_is_or_are(names)} {state}"
        remedy = f"{action} {listed(names)}"
    elif not engine.is_listed():
        reason, remedy = "frees no room until it knows the blocks of all files", "Try again later"
    elif engine.table.figures().has_surplus:
        reason, remedy = "the other machines are not taking its files", "See why (ralnode status)"
    else:
        reason = "has no copies that it could hand to another machine"
        remedy = f"{offline_advice(engine)}Use another machine"
    here = engine.me.name
    return f"{here} is full, and {reason}. Nothing was stored. {remedy}, or raise the capacity of {here} (ralnode capacity)"


def _is_or_are(names: Sequence[str]) -> str:
    return "is" if len(names) == 1 else "are"


def _offline(engine: PoolView) -> list[NodeInfo]:
    return [
        info
        for info in engine.nodes()
        if info.takes_copies
        and (liveness := engine.liveness(info.id)) is Liveness.DEAD
        and not has_left(info, liveness)
    ]


def lacks_storing_peer(engine: PoolView) -> bool:
    """Tell whether another storing member of the pool is offline, or not in the active plan."""
    planned = {node.id for node in engine.active_plan.view.nodes} if engine.active_plan else set()
    members = (info for info in engine.nodes() if info.takes_copies and not has_left(info, engine.liveness(info.id)))
    return any(info.id != engine.me.id and info.id not in planned.intersection(engine.live()) for info in members)


def needed_machines(engine: PoolView) -> list[NodeInfo]:
    """Return the offline nodes that keep this node from releasing replicas: those that the plan still gives a share,
    or all of them if too few machines are online to confirm a release.
    """
    offline, plan = _offline(engine), engine.active_plan
    if engine.machines().count(engine.live_storing()) < engine.least_copies:
        return offline
    return [info for info in offline if plan is not None and info.id in plan.holders]
