"""Measures the cost of a call as a count of Python function calls, which is the same on every machine and in every run.

The simulator uses it to find events that would stall the event loop; 50,000 calls take about 20 ms. The standard
profiler does the counting, with a counter for its timer, and doubles the running time. It cannot see slow built-in
calls, so operations on huge numbers and byte strings have tests and limits of their own.
"""

from __future__ import annotations

from collections.abc import Callable
from cProfile import Profile
from itertools import count
from typing import Any, TypeVar

T = TypeVar("T")


class Work:
    """A call counter. `of(call, …)` returns the call's result, and sets `calls` to its cost."""

    def __init__(self) -> None:
        self.calls = 0
        self._ticks = count()
        self._profile = Profile(self._ticks.__next__, 1.0, subcalls=False, builtins=False)

    def of(self, call: Callable[..., T], *args: Any) -> T:
        began = next(self._ticks)
        self._profile.enable()
        try:
            return call(*args)
        finally:
            self._profile.disable()
            self.calls = (next(self._ticks) - began) // 2  # each call ticks once on entry and once on exit
