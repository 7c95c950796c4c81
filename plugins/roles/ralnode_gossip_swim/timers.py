"""`Timers` keeps all deadlines of the gossip state machine in one heap, each under a key. It has no clock: `Swim`
reports `next_at` to its caller, and pops the due timers on each tick.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import IntEnum
from heapq import heapify, heappop, heappush
from math import inf
from typing import TypeAlias


class Timer(IntEnum):
    """The purpose of a timer."""

    PROBE = 0
    """The end of a probe interval, at which the next begins."""
    DIRECT = 1
    """The timeout of a direct ping, at which helpers are asked."""
    GOSSIP = 2
    RELAY = 3
    """The timeout of an indirect probe run for another node, keyed by its sequence number."""
    SUSPICION = 4
    """The next deadline of a suspect, keyed by its id."""
    FORGET = 5
    """The time to forget a dead or departed node, keyed by its id."""


Key: TypeAlias = tuple[Timer, int | bytes]


class Timers:
    """Deadlines by key; arming a key again moves its deadline. Stale heap entries are skipped when they surface, and
    swept when they are most of the heap.
    """

    __slots__ = ("_count", "_due", "_heap")

    def __init__(self) -> None:
        self._due: dict[Key, tuple[float, int]] = {}
        self._heap: list[tuple[float, int, Key]] = []
        self._count = 0

    def arm(self, key: Key, at: float) -> None:
        self._count += 1
        self._due[key] = (at, self._count)
        heappush(self._heap, (at, self._count, key))
        if len(self._heap) > 4 * len(self._due) + 64:
            self._sweep()

    def cancel(self, key: Key) -> None:
        self._due.pop(key, None)

    def __contains__(self, key: Key) -> bool:
        return key in self._due

    @property
    def next_at(self) -> float:
        """Return the earliest deadline, or infinity if no timer is armed."""
        heap, due = self._heap, self._due
        while heap:
            at, number, key = heap[0]
            if due.get(key) == (at, number):
                return at
            heappop(heap)
        return inf

    def pop(self, now_seconds: float) -> Key | None:
        """Disarm and return the earliest timer that is due, or None."""
        if self.next_at > now_seconds:
            return None
        key = heappop(self._heap)[2]
        del self._due[key]
        return key

    def postpone(self, seconds: float, concerns: Callable[[Key], bool]) -> None:
        """Delay by `seconds` every timer whose key `concerns` selects."""
        self._due = {k: (at + seconds if concerns(k) else at, number) for k, (at, number) in self._due.items()}
        self._sweep()

    def _sweep(self) -> None:
        self._heap = [(at, number, key) for key, (at, number) in self._due.items()]
        heapify(self._heap)
