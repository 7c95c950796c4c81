"""`LeaseState` is what a node knows of its machine's root unit, from the unit's reports."""

from __future__ import annotations

import time
from typing import Final

from ralnode_address.messages import LeaseReport

SILENCE_SECONDS_MAX: Final = 6.0
"""The time after which a silent unit counts as stopped. The kernel drops its address about then."""
OCCUPATION_SECONDS: Final = 10.0
"""Another device must have the address for this long to raise an alarm. Two holders look like that for a moment."""


class LeaseState:
    def __init__(self) -> None:
        self._report = LeaseReport()
        self._reported_at = float("-inf")
        self._occupied_since = 0.0

    def take(self, report: LeaseReport) -> None:
        if report.occupant != self.report.occupant:
            self._occupied_since = time.monotonic()
        self._report = report
        self._reported_at = time.monotonic()

    @property
    def report(self) -> LeaseReport:
        """The latest report, or an empty one if no unit is running."""
        return self._report if time.monotonic() - self._reported_at < SILENCE_SECONDS_MAX else LeaseReport()

    @property
    def has_reported(self) -> bool:
        """Tell whether a unit has reported since the node's start."""
        return bool(self._report.ip)

    @property
    def lasting_occupant(self) -> str:
        """The MAC address of another device that keeps the address, or ""."""
        return self.report.occupant if time.monotonic() - self._occupied_since >= OCCUPATION_SECONDS else ""
