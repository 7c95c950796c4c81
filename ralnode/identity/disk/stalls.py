"""Distinguishes work that waits for a hung disk from work that is merely long, such as a merge of millions of rows.
Progress is measured by CPU time and completed IO. monitor.py applies this to single calls, and `StartWatch` to a node's
start.
"""

from __future__ import annotations

import resource
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

_BUSY_SHARE: Final = 0.02
"""The share of a processor above which work counts as progressing, even without a read or write."""


class Activity(NamedTuple):
    """The work that a thread or process has done so far."""

    cpu_seconds: float
    transfers: object
    """An opaque value that changes with each completed read or write."""


def activity_of_thread(thread_id: int, cpu_clock: int) -> Activity:
    """Measure the thread with this kernel id and CPU clock. No disk is touched."""
    cpu_seconds, transfers = 0.0, b""
    with suppress(OSError):  # the thread has just ended, or the kernel does not count its transfers
        cpu_seconds = time.clock_gettime(cpu_clock)
        transfers = Path(f"/proc/self/task/{thread_id}/io").read_bytes()
    return Activity(cpu_seconds, transfers)


def activity_of_process() -> Activity:
    usage = resource.getrusage(resource.RUSAGE_SELF)
    return Activity(usage.ru_utime + usage.ru_stime, (usage.ru_inblock, usage.ru_oublock))


class StallTimer:
    """Measures for how long one piece of work has made no progress."""

    def __init__(self) -> None:
        self._activity: Activity | None = None
        self._since = 0.0

    def stalled_seconds(self, activity: Activity, now: float) -> float:
        """Return the time since the last call that saw progress."""
        before = self._activity
        if (
            before is None
            or activity.transfers != before.transfers
            or activity.cpu_seconds - before.cpu_seconds > _BUSY_SHARE * (now - self._since)
        ):
            self._activity, self._since = activity, now
        return now - self._since


class StartWatch:
    """Calls `on_stall` once, from a thread of its own, if the process makes no progress for too long before `end`.

    A node that is still starting has no status, and parts of its start run on the event loop. Once `is_node_open`
    returns true, background tasks may keep the process busy while the start hangs. From then on its activity no longer
    counts as progress, and the remaining steps, which are short, must end within the timeout.
    """

    def __init__(self, timeout_seconds: float, on_stall: Callable[[], None], is_node_open: Callable[[], bool]) -> None:
        self._is_node_open = is_node_open
        self._has_ended = threading.Event()
        threading.Thread(target=self._watch, args=(timeout_seconds, on_stall), name="start watch", daemon=True).start()

    def end(self) -> None:
        self._has_ended.set()

    def _watch(self, timeout_seconds: float, on_stall: Callable[[], None]) -> None:
        timer = StallTimer()
        while not self._has_ended.wait(timeout_seconds / 4) and not self._is_node_open():
            if timer.stalled_seconds(activity_of_process(), time.monotonic()) >= timeout_seconds:
                on_stall()
                return
        if not self._has_ended.wait(timeout_seconds):
            on_stall()
