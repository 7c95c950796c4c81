"""`Schedule` says when each periodic task of a `WatchSession` is due. It reads no clock and does no IO.

| Task | Looks for |
|---|---|
| full scan | changes that inotify does not report |
| retry | unreadable entries and missing disks that have come back |
| comparison | files that were removed from the pool |
| confirmation | files that have left the disk before the pool had their replicas |
| healing | files whose blocks the pool has lost, in order to read them again |
"""

from __future__ import annotations

import math
from typing import Final

from ralnode_watch.backlog import BATCH_FILES, RETRY_SECONDS, SETTLE_SECONDS

RESCAN_SECONDS: Final = 300.0
"""The interval between full scans, which are needed because network mounts and hard links report no changes."""
POLL_SECONDS: Final = 10.0
"""The interval between full scans when inotify fails."""
MOUNT_SECONDS: Final = 2.0
"""The interval between checks of whether a disk was mounted or unmounted."""
CONFIRMATION_SECONDS: Final = 2.0
"""The shortest interval between confirmations."""
_TIME_SHARE_MAX: Final = 0.05
"""The largest fraction of time that full scans, comparisons or healing may each take."""
_CONFIRMED_FILES_PER_INTERVAL: Final = 100
"""Every 100 unconfirmed files delay the next confirmation by a further `CONFIRMATION_SECONDS`."""
_NEVER: Final = math.inf


class Schedule:
    """The deadlines of one session. All times are seconds of the monotonic clock."""

    def __init__(self, now: float) -> None:
        self._peers_heard_at = now + RETRY_SECONDS
        """The time by which a node that has just started knows which blocks its peers have."""
        self._full_scan_began_at = now
        self._full_scan_seconds = 0.0
        self._comparison_at = now
        self._retry_at = now + RETRY_SECONDS
        self._confirmation_at = self._peers_heard_at
        self._healing_at = self._peers_heard_at

    def is_full_scan_due(self, now: float, *, has_inotify: bool) -> bool:
        usual_seconds = RESCAN_SECONDS if has_inotify else POLL_SECONDS
        interval_seconds = max(usual_seconds, _interval_for(self._full_scan_seconds))
        return now > self._full_scan_began_at + interval_seconds

    def note_full_scan_queued(self, now: float) -> None:
        self._full_scan_began_at = now
        self._full_scan_seconds = 0.0

    def note_listing(self, seconds: float) -> None:
        """Count time that was spent on listing directories. It lengthens the interval before the next full scan."""
        self._full_scan_seconds += seconds

    def is_retry_due(self, now: float) -> bool:
        return now > self._retry_at

    def note_retry(self, now: float, path_count: int) -> None:
        self._retry_at = now + RETRY_SECONDS * (1 + path_count / BATCH_FILES)

    def is_comparison_due(self, now: float) -> bool:
        return now >= self._comparison_at

    def note_comparison(self, began_at: float, ended_at: float) -> None:
        self._comparison_at = began_at + _interval_for(ended_at - began_at)

    def is_confirmation_due(self, now: float) -> bool:
        return now > self._confirmation_at

    def note_confirmation(self, now: float, unconfirmed_count: int) -> None:
        """Plan the next confirmation. If all files were confirmed, none is due until `note_files_gone`."""
        if unconfirmed_count:
            self._confirmation_at = now + CONFIRMATION_SECONDS * (1 + unconfirmed_count / _CONFIRMED_FILES_PER_INTERVAL)
        else:
            self._confirmation_at = _NEVER

    def note_files_gone(self, now: float) -> None:
        """Plan a confirmation soon, but not before the peers have been heard."""
        soon = min(self._confirmation_at, now + SETTLE_SECONDS)
        self._confirmation_at = max(soon, self._peers_heard_at)

    def is_healing_due(self, now: float, *, are_blocks_listed: bool) -> bool:
        """Tell whether to heal. Healing waits for the node to list the pool's blocks, but for at most `RESCAN_SECONDS`."""
        if are_blocks_listed:
            return now >= self._healing_at
        return now > self._healing_at + RESCAN_SECONDS

    def note_healing(self, began_at: float, ended_at: float) -> None:
        self._healing_at = began_at + max(RESCAN_SECONDS, _interval_for(ended_at - began_at))

    def heal_at_once(self, now: float) -> None:
        self._healing_at = min(self._healing_at, now)

    def postpone_checks_of_replicas(self, now: float) -> None:
        """Keep confirmation and healing from falling due within the next `CONFIRMATION_SECONDS`."""
        self._confirmation_at = max(self._confirmation_at, now + CONFIRMATION_SECONDS)
        self._healing_at = max(self._healing_at, now + CONFIRMATION_SECONDS)


def _interval_for(task_seconds: float) -> float:
    """Return the shortest interval at which a task of this duration keeps to its share of the time."""
    return task_seconds / _TIME_SHARE_MAX
