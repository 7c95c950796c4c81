"""`RecordSchedule` times two things for the engine: when to rewrite this node's record, and when to announce its new
version through gossip. It also decides which changes of disk usage deserve a new record.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from ralnode.api import Instant, NodeInfo, Usage, limits
from ralnode.engine.burst import BURST_GAP_SECONDS, BurstDetector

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
_STRETCH_FROM_NODES: Final = 50
"""The size of cluster above which the intervals grow, since every node fetches every announced change."""


class RecordSchedule:
    """The two timers. A request uses the configured interval, stretched in a large cluster, unless it names a delay.
    The earliest request wins.
    """

    def __init__(
        self, record_interval_seconds: float, announce_interval_seconds: float, count_nodes: Callable[[], int]
    ) -> None:
        self.record_at = _NEVER
        self._announce_at = _NEVER
        self._record_interval_seconds = record_interval_seconds
        self._announce_interval_seconds = announce_interval_seconds
        self._announced = 0
        self._burst = BurstDetector()
        self._burst_ends_at = _NEVER
        self._count_nodes = count_nodes

    @property
    def wake_at(self) -> float:
        return min(self.record_at, self._announce_at, self._burst_ends_at)

    @property
    def _stretch_factor(self) -> float:
        return max(1.0, self._count_nodes() / _STRETCH_FROM_NODES)

    def record_soon(self, now: Instant, delay_seconds: float | None = None) -> None:
        delay = self._record_interval_seconds * self._stretch_factor if delay_seconds is None else delay_seconds
        self.record_at = min(self.record_at, now.seconds + delay)

    def record_done(self) -> None:
        self.record_at = _NEVER

    def announce_soon(self, now: Instant, delay_seconds: float | None = None) -> None:
        delay = self._announce_interval_seconds * self._stretch_factor if delay_seconds is None else delay_seconds
        self._announce_at = min(self._announce_at, now.seconds + delay)

    def announce_change(self, now: Instant) -> None:
        """Announce this node's change of the namespace at once. During a burst, announce only at the usual interval and
        at the end, because every announcement makes all peers pull.
        """
        if self._burst.note_change(now.seconds):
            self._burst_ends_at = now.seconds + BURST_GAP_SECONDS
            self.announce_soon(now)
        else:
            self.announce_soon(now, 0.0)

    def is_due(self, version: int, now: Instant) -> bool:
        """Tell whether to announce this version now. A true answer counts as the announcement."""
        if now.seconds < min(self._announce_at, self._burst_ends_at):
            return False
        self._announce_at = self._burst_ends_at = _NEVER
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
