"""Reads this machine's wall clock in the unit that stored and transmitted times have."""

import time


def wall_ms() -> int:
    """Return the Unix time in milliseconds. The clock may be wrong or jump, so do not measure a duration with it."""
    return time.time_ns() // 1_000_000
