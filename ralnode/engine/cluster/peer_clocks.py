"""`PeerClocks` tells `ClockGuard` whose wall clock is wrong, from the time that every sync message carries.

Among several machines the majority is right. Of two that differ, the wrong one is unknown, unless its clock was seen to
jump or shows a date that has passed. Setting this machine's clock voids all earlier comparisons.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from ralnode.api import Instant, NodeId
from ralnode.api.limits import AUTHORS_MAX, CLOCK_AHEAD_MS_MAX
from ralnode.util.bounded import drop_oldest

WRONG_MS: Final = CLOCK_AHEAD_MS_MAX // 2
"""The difference beyond which a clock counts as wrong. Two clocks that are each within it always accept each other's
records.
"""

STEP_MS: Final = 60_000
"""A wall clock that has moved by more against the monotonic one was set (or the machine has slept)."""


EARLIEST_MS: Final = 1_672_531_200_000
"""2023: this program is younger, so a clock that shows less is wrong."""

_APART_SECONDS: Final = 2.0
"""A message that was under way while the clock was set shows a difference too, but not for so long."""


class _Comparison(NamedTuple):
    ahead_ms: int
    """The amount by which the peer's clock was ahead of this node's."""
    origin_ms: int
    """Our wall clock less our monotonic one at that time."""
    is_wrong: bool
    """Whether the peer's clock is certainly wrong: it agreed and then jumped, or it is earlier than a record that it
    dated.
    """
    differs_since: float | None
    """Monotonic seconds since which every comparison has shown a difference."""
    has_own_clock: bool
    is_laptop: bool


class ClockFault(NamedTuple):
    """This machine's clock is wrong, or may be."""

    ahead_ms: int
    rival: NodeId | None
    """Set when either clock may be the wrong one: that of this peer, or ours."""


class PeerClocks:
    """The latest comparison with each peer. Call `heard` for every message, and ask only about live peers."""

    def __init__(self) -> None:
        self._comparisons: dict[NodeId, _Comparison] = {}

    def heard(
        self, peer: NodeId, unix_ms: int, now: Instant, dated_unix_ms: int = 0, *, is_laptop: bool = False
    ) -> None:
        """Record the time that a peer has just sent. `dated_unix_ms` is the date of its latest record here."""
        before, ahead_ms, is_wrong = self._current(peer, now), unix_ms - now.unix_ms, False
        differs_since, has_own_clock = None, self.has_own_clock(peer)
        if abs(ahead_ms) > WRONG_MS:
            differs_since = now.seconds if before is None or before.differs_since is None else before.differs_since
            has_own_clock |= now.seconds - differs_since >= _APART_SECONDS
            is_wrong = unix_ms < max(EARLIEST_MS, dated_unix_ms - CLOCK_AHEAD_MS_MAX)
            if before is not None:
                was_right = abs(before.ahead_ms) <= WRONG_MS
                is_wrong |= before.is_wrong or (was_right and abs(ahead_ms - before.ahead_ms) > STEP_MS)
        if peer not in self._comparisons:
            drop_oldest(self._comparisons, AUTHORS_MAX - 1)
        self._comparisons[peer] = _Comparison(
            ahead_ms, origin_ms(now), is_wrong, differs_since, has_own_clock, is_laptop
        )

    def is_laptop(self, peer: NodeId) -> bool:
        """Tell whether the peer's latest message came from a laptop."""
        return peer in self._comparisons and self._comparisons[peer].is_laptop

    def has_own_clock(self, peer: NodeId) -> bool:
        """Tell whether the peer's clock has ever differed from ours, which proves that they are not the same clock."""
        return peer in self._comparisons and self._comparisons[peer].has_own_clock

    def is_compared(self, peers: Sequence[NodeId], now: Instant) -> bool:
        """Tell whether any of these peers has sent its time since this machine's clock was last set."""
        return any(self._current(peer, now) for peer in peers)

    def ahead_ms(self, peer: NodeId, now: Instant) -> int:
        """Return how far a peer's clock is ahead of this node's; 0 if that is unknown or within `WRONG_MS`."""
        comparison = self._current(peer, now)
        return comparison.ahead_ms if comparison is not None and abs(comparison.ahead_ms) > WRONG_MS else 0

    def fault(self, peers: Sequence[NodeId], now: Instant) -> ClockFault | None:
        """Return what is wrong with this machine's clock by the vote of these peers, or None."""
        comparison = {peer: found for peer in peers if (found := self._current(peer, now))}
        if now.unix_ms >= EARLIEST_MS:  # machines that have lost their date do not outvote one that has it
            comparison = {
                peer: found for peer, found in comparison.items() if now.unix_ms + found.ahead_ms >= EARLIEST_MS
            }
        clocks = sorted([0, *(found.ahead_ms for found in comparison.values())])
        middle = (clocks[(len(clocks) - 1) // 2], clocks[len(clocks) // 2])
        if min(map(abs, middle)) > WRONG_MS:
            return ClockFault(-min(middle, key=abs), None)
        if max(map(abs, middle)) > WRONG_MS:  # as many say so as do not
            for peer, found in comparison.items():
                if abs(found.ahead_ms) > WRONG_MS and not found.is_wrong:
                    return ClockFault(-found.ahead_ms, peer)
        return None

    def _current(self, peer: NodeId, now: Instant) -> _Comparison | None:
        comparison = self._comparisons.get(peer)
        return comparison if comparison is not None and abs(comparison.origin_ms - origin_ms(now)) <= STEP_MS else None


def origin_ms(now: Instant) -> int:
    """Return the wall clock less the monotonic one, which changes only when the wall clock is set."""
    return now.unix_ms - round(now.seconds * 1000)
