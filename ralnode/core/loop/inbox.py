"""The bounded queue in front of the engine. When it is full, datagrams are dropped and other events wait."""

from __future__ import annotations

import asyncio
from collections import deque

from ralnode.api.limits import EVENT_QUEUE_MAX
from ralnode.core.limits import BATCH_EVENTS_MAX
from ralnode.engine.events import Event


class Inbox:
    """Many producers on the event loop, one consumer (the core loop)."""

    def __init__(self, size_max: int = EVENT_QUEUE_MAX) -> None:
        self.dropped_count = 0
        self._size_max = size_max
        self._events: deque[Event] = deque()
        self._wakeup = asyncio.Event()
        self._has_space = asyncio.Event()
        self._has_space.set()

    def __len__(self) -> int:
        return len(self._events)

    def offer(self, event: Event) -> bool:
        """Takes the event unless the queue is full; says whether it did."""
        if len(self._events) >= self._size_max:
            self.dropped_count += 1
            return False
        self._events.append(event)
        self._wakeup.set()
        return True

    async def put(self, event: Event) -> None:
        """Waits for room."""
        while len(self._events) >= self._size_max:
            self._has_space.clear()
            await self._has_space.wait()
        self._events.append(event)
        self._wakeup.set()

    async def take(self, wait_seconds: float) -> list[Event]:
        """The next events in their order; empty when none came within `wait_seconds`."""
        if not self._events:
            await self._wait(wait_seconds)
        batch = [self._events.popleft() for _ in range(min(len(self._events), BATCH_EVENTS_MAX))]
        self._has_space.set()
        return batch

    async def _wait(self, wait_seconds: float) -> None:
        """A timer that sets the event costs a tenth of `wait_for`, and this runs for every datagram."""
        self._wakeup.clear()
        timer = asyncio.get_running_loop().call_later(wait_seconds, self._wakeup.set)
        try:
            await self._wakeup.wait()
        finally:
            timer.cancel()
