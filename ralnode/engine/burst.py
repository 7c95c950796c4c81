"""`BurstDetector` recognises a rapid run of small changes, such as a program that uploads a folder file by file.

The engine reacts to a single change at once. During a burst it gathers the work that follows from the changes:
announcements and records (cluster/record_schedule.py), pulls (cluster/pull_schedule.py) and listings of blocks.
It gathers for longer while the writes of the burst are pushed (pace.py).
"""

from __future__ import annotations

from typing import Final

_SECONDS_PER_CHANGE: Final = 0.4
"""Each change prolongs a burst by this time. On a hard disk, one write can take a fifth of a second."""
_PAUSE_SECONDS_MAX: Final = 1.5
"""A pause of this length ends any burst. It exceeds the second for which a peer's changes may be gathered."""
_BATCH_CHANGES_MAX: Final = 4
"""The most changes that count if they arrive together, so that one large command is no burst."""
_CHANGES_MIN: Final = 10
"""A burst begins after this many changes without a pause. A single command makes fewer changes."""
_LONG_AGO: Final = float("-inf")


class BurstDetector:
    def __init__(self) -> None:
        self.changed_at = _LONG_AGO
        self._pause_at = self._contents_pause_at = _LONG_AGO
        self._count = 0

    def note_changes(self, count: int, now_seconds: float) -> None:
        """Count changes of the namespace that have arrived together."""
        count = min(count, _BATCH_CHANGES_MAX)
        self._count = self._count + count if now_seconds < self._pause_at else count
        prolonged = max(self._pause_at, now_seconds) + count * _SECONDS_PER_CHANGE
        self._pause_at = min(prolonged, now_seconds + _PAUSE_SECONDS_MAX)
        self.changed_at = now_seconds

    def note_contents_changed(self, now_seconds: float) -> None:
        self._contents_pause_at = now_seconds + _PAUSE_SECONDS_MAX

    @property
    def ends_at(self) -> float:
        """The time at which the burst ends unless another change comes. Without a burst, it is in the past."""
        return self._pause_at if self._count >= _CHANGES_MIN else _LONG_AGO

    @property
    def outdates_plans_until(self) -> float:
        """Like `ends_at`, but only for a burst that adds or removes contents. Renames, for example, change no plan."""
        return min(self.ends_at, self._contents_pause_at)

    def is_active(self, now_seconds: float) -> bool:
        return now_seconds < self.ends_at
