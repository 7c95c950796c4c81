"""Measures the cost of a call as a count of Python function calls, which is the same on every machine and in every run.

The simulator uses it to find events that would stall the event loop; 50,000 calls take about 20 ms. It cannot see slow
built-in calls, so operations on huge numbers and byte strings have tests and limits of their own.

Counting begins with the first measurement and lasts until `stop_counting`, which tests/conftest.py calls after each test.
Each switch makes the interpreter instrument all running code anew, which takes far longer than the counting.
"""

from __future__ import annotations

import operator
from collections.abc import Callable
from functools import lru_cache
from sys import monitoring
from typing import Any, TypeVar

T = TypeVar("T")

_TOOL_ID = 4
"""An ID of `sys.monitoring` that neither coverage, the profiler nor Hypothesis uses."""
_ENTRIES = (monitoring.events.PY_START, monitoring.events.PY_RESUME)
_counter = lru_cache(maxsize=0)(operator.is_)
"""A callback that counts its calls as cache misses. It is several times faster than a Python function."""


class Work:
    """A call counter. `of(call, …)` returns the call's result, and sets `calls` to its cost."""

    def __init__(self) -> None:
        self.calls = 0

    def of(self, call: Callable[..., T], *args: Any) -> T:
        if monitoring.get_tool(_TOOL_ID) is None:
            _start_counting()
        began = _counter.cache_info().misses
        try:
            return call(*args)
        finally:
            self.calls = _counter.cache_info().misses - began


def _start_counting() -> None:
    monitoring.use_tool_id(_TOOL_ID, __name__)
    for event in _ENTRIES:
        monitoring.register_callback(_TOOL_ID, event, _counter)
    monitoring.set_events(_TOOL_ID, sum(_ENTRIES))


def stop_counting() -> None:
    """Let all code run at its full speed again."""
    if monitoring.get_tool(_TOOL_ID) is not None:
        monitoring.set_events(_TOOL_ID, monitoring.events.NO_EVENTS)
        monitoring.free_tool_id(_TOOL_ID)
