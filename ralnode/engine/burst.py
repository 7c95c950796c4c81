"""`BurstDetector` recognises a rapid run of small changes, such as a program that uploads a folder file by file.

The engine reacts to a single change at once. During a burst it gathers the work that follows from the changes.
"""

from __future__ import annotations

from typing import Final

BURST_GAP_SECONDS: Final = 0.1
"""A pause of this length ends a burst."""
_CHANGES_MIN: Final = 10
"""A burst begins after this many changes without a pause. A single command makes fewer changes."""


class BurstDetector:
    def __init__(self) -> None:
        self._changed_at = float("-inf")
        self._count = 0

    def note_change(self, now_seconds: float) -> bool:
        """Count a change, and tell whether it belongs to a burst."""
        self._count = self._count + 1 if now_seconds - self._changed_at < BURST_GAP_SECONDS else 1
        self._changed_at = now_seconds
        return self._count >= _CHANGES_MIN
