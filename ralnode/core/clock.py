"""Reads the time for the engine, which is pure and has no clock of its own.

The node passes `clock` to the core loop and to other parts that need the time. Tests pass a fake instead.
"""

from __future__ import annotations

import time

from ralnode.api import Instant
from ralnode.util.wall_clock import wall_ms


def clock() -> Instant:
    """Return the monotonic time in seconds together with the wall-clock time in Unix milliseconds."""
    return Instant(time.monotonic(), wall_ms())


def seconds_since_boot() -> float:
    """Return a monotonic time that also advances while the machine sleeps."""
    return time.clock_gettime(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))
