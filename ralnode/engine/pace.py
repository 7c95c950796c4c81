"""`Pace` lets announcements and plans wait during a burst whose writes already have a second copy.

Announcements and plans are how a new file normally gets its copies. A pushed write (files/push/) is on a second machine
without them, so one announcement and one plan can serve the writes of several seconds. The pace lasts only while
successful pushes keep coming. A writer suspends its pace for any new content that it has not pushed.

Only the writer knows whether all its pushes have succeeded, so it tells its peers in each push whether it is pacing.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from ralnode.api import NodeId, Root
from ralnode.engine.burst import BurstDetector

PACE_DELAY_SECONDS: Final = 2.0
"""The most time that the pace adds to the usual delay of an announcement or a plan."""
_PUSH_GAP_SECONDS_MAX: Final = 0.75
"""A writer's pace ends this long after its last successful push. A slow machine makes shorter pauses all the time."""
_PUSH_DEADLINE_SECONDS: Final = 0.25
"""A content counts as not pushed if its push has not succeeded this long after its commit."""
_SUSPENSION_SECONDS: Final = 3.0
"""A content that was not pushed suspends the pace for this long, which lets every node list it and plan for it."""
_LONG_AGO: Final = float("-inf")
_NEVER: Final = float("inf")


class Pace:
    """What one node knows of the pushes of a burst. All times are monotonic seconds."""

    def __init__(self, me: NodeId, burst: BurstDetector) -> None:
        self._me = me
        self._burst = burst
        self._pushed_at: dict[NodeId, float] = {}
        """For each writer, the time of its latest successful push during a burst."""
        self._push_deadlines: dict[Root, float] = {}
        """This node's new contents that await their push, each with the time at which that is overdue."""
        self._suspended_until = _LONG_AGO

    @property
    def delays_announcements_until(self) -> float:
        """The time at which this node's own pace ends. A peer's pushes say nothing about this node's changes."""
        return self._end_after(self._pushed_at.get(self._me, _LONG_AGO))

    @property
    def delays_plans_until(self) -> float:
        """The time at which the pace of all writers has ended."""
        return self._end_after(max(self._pushed_at.values(), default=_LONG_AGO))

    def _end_after(self, pushed_at: float) -> float:
        """Return the time at which the pace ends if no push follows the one at `pushed_at`."""
        if pushed_at < self._suspended_until:
            return _LONG_AGO
        return min(pushed_at + _PUSH_GAP_SECONDS_MAX, self._next_deadline)

    @property
    def _next_deadline(self) -> float:
        return next(iter(self._push_deadlines.values()), _NEVER)

    def note_own_contents(self, roots: Iterable[Root], now_seconds: float) -> None:
        """Expect a push for each of these contents, which this node has just committed."""
        self._suspend_if_overdue(now_seconds)
        for root in roots:
            self._push_deadlines.setdefault(root, now_seconds + _PUSH_DEADLINE_SECONDS)

    def note_contents_of_peers(self, authors: Iterable[NodeId], now_seconds: float) -> None:
        """Suspend the pace unless all the authors of some new contents are pacing."""
        if any(now_seconds >= self._pushed_at.get(author, _LONG_AGO) + _PUSH_GAP_SECONDS_MAX for author in authors):
            self.suspend(now_seconds)

    def note_push(self, writer: NodeId, roots: Iterable[Root], now_seconds: float) -> None:
        """Prolong a writer's pace after a successful push. This node's own pace also needs a burst."""
        for root in roots:
            self._push_deadlines.pop(root, None)
        self._suspend_if_overdue(now_seconds)
        if writer != self._me or self._burst.is_active(now_seconds):
            self._pushed_at[writer] = now_seconds

    def suspend(self, now_seconds: float) -> None:
        """Return to the usual times for a while, because a new content may lack its second copy."""
        self._push_deadlines.clear()
        self._suspended_until = now_seconds + _SUSPENSION_SECONDS

    def _suspend_if_overdue(self, now_seconds: float) -> None:
        if now_seconds >= self._next_deadline:
            self.suspend(now_seconds)
