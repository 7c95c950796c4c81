"""What a pool knows of its copy outside the house, and the words for it."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from ralnode.api.quantities import format_duration

_AHEAD_MS_MAX: Final = 10 * 60 * 1000
"""A time further in the future comes from a wrong clock, and must not put the warning off."""


@dataclass(frozen=True, slots=True)
class OffsiteStatus:
    within_seconds: int = 0
    """How old the last complete copy may be; 0 when none is expected."""
    expected_unix_ms: int = 0
    """Since when a copy is expected."""
    success_unix_ms: int = 0
    """When the last complete copy began; 0 is never."""
    machine: str = ""
    """That made it."""
    failure: str = ""
    """Why the last run failed, if none has succeeded since."""

    def is_overdue(self, now_ms: int) -> bool:
        age_ms = now_ms - (self.success_unix_ms or self.expected_unix_ms)
        return bool(self.within_seconds) and not -_AHEAD_MS_MAX <= age_ms <= self.within_seconds * 1000

    def describe(self, now_ms: int) -> str:
        """Return one or two sentences: the last success, and a failure after it."""
        age = format_duration(max(0, now_ms - self.success_unix_ms) / 1000)
        when = "with a date in the future" if self.success_unix_ms > now_ms + _AHEAD_MS_MAX else f"{age} ago"
        last = f"was made {when} by {self.machine}" if self.success_unix_ms else "has never been completed"
        return f"The off-site copy {last}." + (self.failure and f" The last run failed: {self.failure}.")
