"""Lets the periodic tasks of a node wake together, because waking the process costs more than most of these tasks do.

A *tick* is a moment at which the event loop's clock is a multiple of a task's period. Tasks with periods of half a
second, one second and five seconds thus share their wake-ups, whenever each of them began.
"""

from __future__ import annotations

import asyncio
from typing import Final

_EARLY_SECONDS: Final = 0.001
"""The time by which a timer may fire before its tick. The event loop rounds to milliseconds."""


def seconds_to_tick(period_seconds: float) -> float:
    """Return the time until the next tick of this period. Call this on the event loop.

    The result may be much shorter than the period, so do not use it for a pause that must last.
    """
    if period_seconds <= _EARLY_SECONDS:
        return period_seconds
    now = asyncio.get_running_loop().time()
    passed_count = (now + _EARLY_SECONDS) // period_seconds
    return (passed_count + 1) * period_seconds - now


async def next_tick(period_seconds: float) -> None:
    """Sleep until the next tick of this period, which is at most one period away."""
    await asyncio.sleep(seconds_to_tick(period_seconds))
