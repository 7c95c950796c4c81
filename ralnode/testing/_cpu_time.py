"""Measures computing in a way that depends neither on the load of a machine nor on its speed."""

from __future__ import annotations

import os
import time
from typing import Final

import numpy as np

_REFERENCE_SECONDS: Final = 0.15
"""The CPU time of the work in `measure_slowness` on a machine that counts as fast enough."""


def cpu_seconds() -> float:
    """Return the CPU time of this process and of its children that have ended."""
    times = os.times()
    return time.process_time() + times.children_user + times.children_system


def measure_slowness() -> float:
    """Return the factor, at least 1, by which a limit of CPU time must be stretched on this machine."""
    began = time.thread_time()
    scrambled = np.arange(1_000_000, dtype=np.uint64) * np.uint64(0x9E3779B97F4A7C15)
    sum(np.argsort(scrambled, kind="stable").tolist())
    return max(1.0, (time.thread_time() - began) / _REFERENCE_SECONDS)
