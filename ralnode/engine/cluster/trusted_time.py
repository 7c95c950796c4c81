"""`TrustedTime` tells `ClockGuard` how much time has certainly passed, whatever the wall clock says.

A node expects its wall clock to advance with its monotonic clock. When the wall clock is further on, the difference is
a *gap*: the machine was off or asleep, or its clock is wrong, and the node cannot tell which. No time passes for the
trash during a gap. Gaps end when another machine or the owner confirms the time.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from ralnode.api import Instant
from ralnode.api.limits import CLOCK_AHEAD_MS_MAX
from ralnode.engine.cluster.peer_clocks import EARLIEST_MS, STEP_MS, origin_ms

_JITTER_MS: Final = 1000
"""The two clocks are not read at the same instant."""
GAPS_MAX: Final = 128
"""A machine that is switched off every night gets a gap every day. Beyond this number, neighbouring gaps are joined."""
_SINCE_EVER: Final = 0
"""The `steady_since_ms` of a clock that is not suspected of a step."""


class Gap(NamedTuple):
    """A stretch of dates, usually one that the wall clock has skipped."""

    start_ms: int
    end_ms: int

    @property
    def size_ms(self) -> int:
        return self.end_ms - self.start_ms


class Skew(NamedTuple):
    """A difference between two machines' clocks, by which a row may seem older than it is."""

    size_ms: int
    age_ms: int
    """The running time since it was last seen."""


class Ages(NamedTuple):
    """Tells how old stored dates certainly are. Without gaps, it takes `now_ms` for the true time."""

    now_ms: int
    gaps: tuple[Gap, ...] = ()
    steady_since_ms: int = _SINCE_EVER
    """Dates before this one may come from another setting of the clock."""
    misdated: Gap | None = None
    """Between these dates this node may have written with a clock that was behind."""
    shared_until_ms: int = 0
    """An upper bound on the dates of the rows that other machines may have merged from this node."""
    has_doubtful_rows: bool = False
    """Whether this node has written since its time was last confirmed, and another machine shows a later time."""
    skews: tuple[Skew, ...] = ()
    """The differences between the pool's clocks that were seen within the last day."""

    def skew_ms(self, duration_ms: int) -> int:
        """Return the largest difference between the pool's clocks that was seen within this much running time."""
        return max((skew.size_ms for skew in self.skews if max(0, skew.age_ms) < duration_ms), default=0)

    def date_before(self, duration_ms: int) -> int:
        """Return the latest date since which this much time has certainly passed."""
        if duration_ms == 0:
            return self.now_ms
        date_ms = self.now_ms - duration_ms
        for gap in reversed(self.gaps):
            if gap.start_ms < self.now_ms and date_ms < gap.end_ms:
                date_ms -= min(gap.end_ms, self.now_ms) - gap.start_ms
        return date_ms


@dataclass(frozen=True, slots=True)
class TrustedTime:
    """A node's record of how its wall clock has behaved. It is immutable, so other threads may read it."""

    origin_ms: int
    """The wall clock is expected to show this plus the monotonic clock."""
    gaps: tuple[Gap, ...] = ()
    """The oldest comes first."""
    has_initial_gap: bool = False
    """Whether the first gap stands for all the time before this record began."""
    is_confirmed: bool = False
    """Whether the time was confirmed since the node started, and since its clock was last set."""
    steady_since_ms: int = _SINCE_EVER

    @classmethod
    def begin(cls, now: Instant, certain_date_ms: int, latest_ms: int) -> TrustedTime:
        """Begin a new record. The date `certain_date_ms` has certainly passed, and `latest_ms` is that of the newest row."""
        expected_ms = max(now.unix_ms, certain_date_ms, latest_ms)
        gap = Gap(certain_date_ms, expected_ms)
        return cls(
            origin_ms(now._replace(unix_ms=expected_ms)), (gap,), has_initial_gap=True, steady_since_ms=now.unix_ms
        )

    @property
    def skipped_ms(self) -> int:
        return sum(gap.size_ms for gap in self.gaps)

    def expected_ms(self, now: Instant) -> int:
        return self.origin_ms + round(now.seconds * 1000)

    def step_ms(self, now: Instant) -> int:
        """Return how far the wall clock is ahead of what is expected."""
        step_ms = now.unix_ms - self.expected_ms(now)
        return step_ms if abs(step_ms) > _JITTER_MS else 0

    def ages(self, now: Instant) -> Ages:
        """Judge ages at this instant. A step that `follow` has not seen yet does not count either."""
        now_ms = now.unix_ms - max(0, self.step_ms(now))
        steady_since_ms = _SINCE_EVER if self.is_confirmed else self.steady_since_ms
        return Ages(now_ms, self.gaps, steady_since_ms)

    def certain_date_ms(self, now: Instant) -> int:
        """Return the latest date that has certainly passed."""
        return self.ages(now).now_ms - self.skipped_ms

    def behind_ms(self, now: Instant, latest_ms: int, *, has_written: bool) -> int:
        """Return how far the wall clock is behind a date that this node has seen; 0 if it is not, or is confirmed.

        A step back that only undoes earlier jumps ahead does not count. Neither does one that corrects a wrong date at
        the node's first start, unless the node has written rows since then (`has_written`).
        """
        if self.is_confirmed and abs(self.step_ms(now)) <= STEP_MS:
            return 0
        revocable = self.gaps[1:] if self.has_initial_gap and has_written else self.gaps
        behind_ms = max(latest_ms, self.expected_ms(now) - sum(gap.size_ms for gap in revocable)) - now.unix_ms
        return behind_ms if behind_ms > CLOCK_AHEAD_MS_MAX else 0

    def follow(self, now: Instant, latest_ms: int, *, has_written: bool) -> TrustedTime:
        """Take note of a step of the wall clock. The arguments are those of `behind_ms`."""
        step_ms = self.step_ms(now)
        if step_ms == 0:
            return self
        followed = self
        if abs(step_ms) > STEP_MS:
            followed = replace(self, is_confirmed=False, steady_since_ms=now.unix_ms)
            is_behind = now.unix_ms < EARLIEST_MS or self.behind_ms(now, latest_ms, has_written=has_written) > 0
            if step_ms < 0 and is_behind:
                return followed if self.is_confirmed else self
        has_dated_rows = latest_ms != 0
        if self.has_initial_gap and not has_dated_rows:  # the record can begin again
            gaps: tuple[Gap, ...] = (Gap(min(self.gaps[0].start_ms, now.unix_ms), now.unix_ms),)
        elif step_ms > 0:
            gaps = _bounded((*self.gaps, Gap(self.expected_ms(now), now.unix_ms)))
        else:
            gaps = _shortened(self.gaps, -step_ms)
        return replace(
            followed, origin_ms=origin_ms(now), gaps=gaps, has_initial_gap=self.has_initial_gap and bool(gaps)
        )

    def without_gaps_after(self, now: Instant, since_ms: int) -> TrustedTime:
        """Close the gaps that begin after `since_ms`. Another node on this machine has seen no step of the clock since then."""
        initial_count = 1 if self.has_initial_gap else 0
        earlier = [gap for gap in self.gaps[initial_count:] if gap.start_ms < since_ms]
        kept = (*self.gaps[:initial_count], *earlier)
        earliest_ms = self.expected_ms(now) - sum(gap.size_ms for gap in self.gaps[len(kept) :])
        if kept == self.gaps or now.unix_ms < earliest_ms - STEP_MS:
            return self
        return replace(self, origin_ms=origin_ms(now), gaps=kept, is_confirmed=True)


def _bounded(gaps: tuple[Gap, ...]) -> tuple[Gap, ...]:
    """Join the two nearest gaps if there are too many. The earlier one moves forward, which makes no date older."""
    if len(gaps) <= GAPS_MAX:
        return gaps
    joinable = range(1, len(gaps) - 1)  # the first gap may be the initial one, which stays as it is
    at = min(joinable, key=lambda index: gaps[index + 1].start_ms - gaps[index].end_ms)
    earlier, later = gaps[at : at + 2]
    joined = Gap(later.start_ms - earlier.size_ms, later.end_ms)
    return (*gaps[:at], joined, *gaps[at + 2 :])


def _shortened(gaps: tuple[Gap, ...], by_ms: int) -> tuple[Gap, ...]:
    """Shorten the latest gaps by the amount by which the wall clock was set back."""
    left = list(gaps)
    while left and by_ms >= left[-1].size_ms:
        by_ms -= left.pop().size_ms
    if left:
        left[-1] = Gap(left[-1].start_ms, left[-1].end_ms - by_ms)
    return tuple(left)
