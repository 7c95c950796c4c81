"""Reads the CPU time of another process."""

import time


def cpu_seconds(pid: int) -> float:
    """Return the user and system time of all threads of a process since its start."""
    return time.clock_gettime(~pid << 3 | 2)  # the number that clock_getcpuclockid(3) gives on Linux
