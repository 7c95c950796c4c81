"""Runs the core loop, which takes a batch of events from the inbox, passes it to the engine, and hands on the effects.

node/assembly.py runs the loop as an essential task, with the dispatcher of node/effects.py to carry out the effects.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from ralnode.api import Instant, SendDatagram
from ralnode.core.limits import TIMER_SECONDS_MAX, TIMER_SECONDS_MIN
from ralnode.core.loop.inbox import Inbox
from ralnode.engine.engine import Engine
from ralnode.engine.events import DatagramReceived, Effect, Event, Ticked


@dataclass(eq=False)
class CoreLoop:
    """The loop that drives the engine. `watch` is called with the events and effects of every turn, for example to
    count them.
    """

    engine: Engine
    inbox: Inbox
    carry_out: Callable[[Sequence[Effect]], None]
    clock: Callable[[], Instant]
    watch: Callable[[Sequence[Event], Sequence[Effect]], None] = lambda events, effects: None

    def __post_init__(self) -> None:
        self.turn_count = 0
        self.change_count = 0
        """The number of turns that may have changed what a page shows. Turns with only datagrams and timers do not
        count.
        """

    async def run(self) -> None:
        """Process events and timers until cancelled. An exception from the engine or from an effect is a bug, and
        passes through.
        """
        min_wait_seconds = 0.0
        while True:
            wait = min(TIMER_SECONDS_MAX, max(min_wait_seconds, self.engine.wake_at - self.clock().seconds))
            batch = await self.inbox.take(wait)
            self.turn(batch)
            min_wait_seconds = 0.0 if batch else TIMER_SECONDS_MIN
            await asyncio.sleep(0)

    def turn(self, batch: Sequence[Event]) -> None:
        """Pass one batch of events to the engine at once, and carry out its effects. An empty batch is a timer tick."""
        self.turn_count += 1
        effects = self.engine.handle_all(batch or [Ticked()], self.clock())
        is_routine = all(isinstance(event, DatagramReceived | Ticked) for event in batch)
        is_idle = is_routine and all(isinstance(effect, SendDatagram) for effect in effects)
        self.change_count += not is_idle
        self.watch(batch, effects)
        self.carry_out(effects)
