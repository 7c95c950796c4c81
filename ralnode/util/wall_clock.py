"""Reads this machine's wall clock in milliseconds, the unit of the times on disk and on the wire."""

import time


def wall_ms() -> int:
    """Return the Unix time in milliseconds. The clock may be wrong or jump, so do not measure a duration with it."""
    return time.time_ns() // 1_000_000
