"""Provides `Inbox`, the bounded queue of events that wait for the engine.

Producers that may lose an event, such as the gossip socket, call `offer`. The others call `put`, which waits while the
queue is full. The core loop is the only consumer.
"""

from __future__ import annotations

import asyncio
from collections import deque

from ralnode.api.limits import EVENT_QUEUE_MAX
from ralnode.core.limits import BATCH_EVENTS_MAX
from ralnode.engine.events import Event


class Inbox:
    """A bounded FIFO queue of events, for many producers and one consumer on the same event loop."""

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
        """Append the event and return True, or count it as dropped and return False if the queue is full."""
        if len(self._events) >= self._size_max:
            self.dropped_count += 1
            return False
        self._events.append(event)
        self._wakeup.set()
        return True

    async def put(self, event: Event) -> None:
        """Append the event, waiting while the queue is full."""
        while len(self._events) >= self._size_max:
            self._has_space.clear()
            await self._has_space.wait()
        self.offer(event)

    async def take(self, wait_seconds: float) -> list[Event]:
        """Remove and return the next batch of events. Return an empty list if none arrives within `wait_seconds`."""
        if not self._events:
            await self._wait(wait_seconds)
        batch = [self._events.popleft() for _ in range(min(len(self._events), BATCH_EVENTS_MAX))]
        self._has_space.set()
        return batch

    async def _wait(self, wait_seconds: float) -> None:
        """Wait for an event or the timeout. This runs for every datagram, and a plain timer costs a tenth of
        `wait_for`.
        """
        self._wakeup.clear()
        timer = asyncio.get_running_loop().call_later(wait_seconds, self._wakeup.set)
        try:
            await self._wakeup.wait()
        finally:
            timer.cancel()
