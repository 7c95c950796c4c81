"""The core loop: takes a batch of events, asks the engine, hands its effects to the dispatcher. Knows nothing else."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence

from ralnode.api import Instant, SendDatagram
from ralnode.core.limits import TIMER_SECONDS_MAX, TIMER_SECONDS_MIN
from ralnode.core.loop.inbox import Inbox
from ralnode.engine.engine import Engine
from ralnode.engine.events import DatagramReceived, Effect, Event, Ticked


class CoreLoop:
    """`run` is an essential service. `watch` is shown every turn."""

    def __init__(
        self,
        engine: Engine,
        inbox: Inbox,
        carry_out: Callable[[Sequence[Effect]], None],
        clock: Callable[[], Instant],
        watch: Callable[[Sequence[Event], Sequence[Effect]], None] = lambda events, effects: None,
    ) -> None:
        self.turn_count = 0
        self.change_count = 0
        """Turns that may have changed what a page shows: anything but the idle chatter of probes and timers."""
        self._engine = engine
        self._inbox = inbox
        self._carry_out = carry_out
        self._clock = clock
        self._watch = watch

    async def run(self) -> None:
        """Never returns; raises what the engine or an effect's carrier raises, which is a mistake of ours."""
        min_wait_seconds = 0.0
        while True:
            wait = min(TIMER_SECONDS_MAX, max(min_wait_seconds, self._engine.wake_at - self._clock().seconds))
            batch = await self._inbox.take(wait)
            self.turn(batch)
            min_wait_seconds = 0.0 if batch else TIMER_SECONDS_MIN
            await asyncio.sleep(0)

    def turn(self, batch: Sequence[Event]) -> None:
        """One batch, or the timer when it is empty."""
        self.turn_count += 1
        effects = self._engine.handle_all(batch or [Ticked()], self._clock())
        is_idle = all(map(_is_routine, batch)) and all(isinstance(effect, SendDatagram) for effect in effects)
        self.change_count += not is_idle
        self._watch(batch, effects)
        self._carry_out(effects)


def _is_routine(event: Event) -> bool:
    return isinstance(event, DatagramReceived | Ticked)
