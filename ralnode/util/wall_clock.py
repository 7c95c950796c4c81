"""Reads this machine's wall clock in milliseconds, the unit of the times on disk and on the wire, and formats
such times.
"""

import time
from datetime import UTC, datetime


def wall_ms() -> int:
    """Return the Unix time in milliseconds. The clock may be wrong or jump, so do not measure a duration with it."""
    return time.time_ns() // 1_000_000


def format_instant(unix_ms: int) -> str:
    """Format a time as RFC 3339, in UTC with milliseconds."""
    return datetime.fromtimestamp(unix_ms / 1000, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
