"""`RecordSchedule` times two things for the engine: when to rewrite this node's record, and when to announce its new
version through gossip. It also decides which changes of disk usage deserve a new record.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from ralnode.api import Instant, NodeInfo, Usage, limits
from ralnode.engine.burst import BurstDetector
from ralnode.engine.pace import PACE_DELAY_SECONDS, Pace

_NEVER: Final = float("inf")
_USED_HYSTERESIS_BYTES: Final = 64 * limits.MIB
"""The record follows the used bytes in steps: the least of this, a 64th of the capacity, and an 8th of the published
figure.
"""
_USED_STEP_BYTES_MIN: Final = limits.MIB
"""The floor for that 8th. The store's own tables grow and shrink by less."""
_DISK_STEPS: Final = 64
"""The record follows the disk's free bytes in steps of this fraction of the disk, since other programs write there all
the time.
"""
_FREE_STEPS: Final = 8
"""The divisor of the free bytes that gives the step on a fuller disk. The step is at least `_USED_HYSTERESIS_BYTES`."""
_QUIET_SECONDS: Final = 0.25
"""During a burst, this node announces its changes early if it has made no further change for this long."""
_STRETCH_FROM_NODES: Final = 50
"""The size of cluster above which the intervals grow, since every node fetches every announced change."""


class RecordSchedule:
    """The two timers. A request uses the configured interval, stretched in a large cluster, unless it names a delay.
    The earliest request wins.
    """

    def __init__(
        self,
        record_interval_seconds: float,
        announce_interval_seconds: float,
        count_nodes: Callable[[], int],
        burst: BurstDetector,
        pace: Pace,
    ) -> None:
        self._record_at = self._progress_at = _NEVER
        self._announce_at = _NEVER
        self._record_interval_seconds = record_interval_seconds
        self._announce_interval_seconds = announce_interval_seconds
        self._announced = 0
        self._burst = burst
        self._pace = pace
        self._quiet_at = _NEVER
        self._interval_ends_at = _NEVER
        """The time at which the oldest unannounced change of a burst is due without pacing."""
        self._count_nodes = count_nodes

    @property
    def record_at(self) -> float:
        return min(self._record_at, max(self._progress_at, self._burst.outdates_plans_until))

    @property
    def wake_at(self) -> float:
        return min(self.record_at, self._announce_at, self._burst_announcement_at)

    @property
    def _burst_announcement_at(self) -> float:
        usual_at = min(self._interval_ends_at, self._quiet_at)
        paced_at = min(usual_at + PACE_DELAY_SECONDS, self._pace.delays_announcements_until)
        return max(usual_at, paced_at)

    @property
    def _stretch_factor(self) -> float:
        return max(1.0, self._count_nodes() / _STRETCH_FROM_NODES)

    def record_soon(self, now: Instant, delay_seconds: float | None = None) -> None:
        delay = self._record_interval_seconds * self._stretch_factor if delay_seconds is None else delay_seconds
        self._record_at = min(self._record_at, now.seconds + delay)

    def record_progress(self, now: Instant, delay_seconds: float) -> None:
        """Request a record that only reports progress. While a burst outdates every plan, the record waits for the end
        of the burst or for the usual interval, because every node fetches and saves each record.
        """
        self._progress_at = min(self._progress_at, now.seconds + delay_seconds)
        self.record_soon(now)

    def record_done(self, now: Instant, *, has_changed: bool) -> None:
        """End all requests for a record, and schedule the announcement of a changed record. The time that the record
        has waited for a burst counts towards the delay of its announcement.
        """
        if has_changed:
            self.announce_soon(now._replace(seconds=min(now.seconds, self._progress_at)))
        self._record_at = self._progress_at = _NEVER

    def announce_soon(self, now: Instant, delay_seconds: float | None = None) -> None:
        delay = self._announce_interval_seconds * self._stretch_factor if delay_seconds is None else delay_seconds
        self._announce_at = min(self._announce_at, now.seconds + delay)

    def announce_change(self, now: Instant) -> None:
        """Announce this node's change of the namespace at once. During a burst, announce only at the usual interval and
        after a pause, because every announcement makes all peers pull.
        """
        if self._burst.is_active(now.seconds):
            self._quiet_at = now.seconds + _QUIET_SECONDS
            interval_seconds = self._announce_interval_seconds * self._stretch_factor
            self._interval_ends_at = min(self._interval_ends_at, now.seconds + interval_seconds)
        else:
            self.announce_soon(now, 0.0)

    def is_due(self, version: int, now: Instant) -> bool:
        """Tell whether to announce this version now. A true answer counts as the announcement."""
        if now.seconds < min(self._announce_at, self._burst_announcement_at):
            return False
        self._announce_at = self._interval_ends_at = self._quiet_at = _NEVER
        is_new = version != self._announced
        self._announced = version
        return is_new

    def is_worth_publishing(self, published: NodeInfo, usage: Usage) -> bool:
        moved = abs(usage.used_bytes - published.used_bytes)
        fine = max(_USED_STEP_BYTES_MIN, published.used_bytes // 8)
        step = min(_USED_HYSTERESIS_BYTES, usage.capacity_bytes // 64, fine)
        return moved > step or published_free_bytes(published, usage) != published.disk_free_bytes


def published_free_bytes(published: NodeInfo, usage: Usage) -> int:
    """Return the disk's free bytes for the record. The published figure stays until the real one has moved by a
    step.
    """
    moved = abs(usage.disk_free_bytes - published.disk_free_bytes)
    fine = max(_USED_HYSTERESIS_BYTES, usage.disk_free_bytes // _FREE_STEPS)
    step = min(usage.disk_total_bytes // _DISK_STEPS, fine)
    return usage.disk_free_bytes if moved > step else published.disk_free_bytes
