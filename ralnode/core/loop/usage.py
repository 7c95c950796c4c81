"""Reports the store's disk usage and disk faults to the engine, as `UsageMeasured` events.

Usage is measured soon after blocks have been stored, and periodically in any case. The node runs both loops of
`UsageWatch` as essential tasks.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

from ralnode.api import Storage, Usage
from ralnode.core.limits import FAULT_SECONDS, USAGE_SECONDS_MAX, USAGE_SECONDS_MIN
from ralnode.core.loop.inbox import Inbox
from ralnode.engine.events import UsageMeasured
from ralnode.engine.placement.space_offer import has_failed
from ralnode.util.ticks import next_tick


class UsageWatch:
    """Watches the store's usage. `when_idle` is awaited after each measurement that follows no change and finds no
    fault.
    """

    def __init__(self, storage: Storage, inbox: Inbox, when_idle: Callable[[], Awaitable[None]]) -> None:
        self._storage = storage
        self._inbox = inbox
        self._when_idle = when_idle
        self._wakeup = asyncio.Event()

    def changed(self) -> None:
        """Request a measurement soon. This is cheap enough to call after every write."""
        self._wakeup.set()

    async def run(self, seconds_min: float = USAGE_SECONDS_MIN, seconds_max: float = USAGE_SECONDS_MAX) -> None:
        """Measure until cancelled, pausing for at least `seconds_min` and at most `seconds_max` in between."""
        while True:
            await asyncio.sleep(seconds_min)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(max(0.0, seconds_max - seconds_min)):
                    await self._wakeup.wait()
            is_busy = self._wakeup.is_set()
            self._wakeup.clear()
            await self._inbox.put(UsageMeasured(await self._storage.measure()))
            if not is_busy and not has_failed(self._storage.usage()):
                await self._when_idle()

    async def watch_faults(self, log_event: Callable[[str, str], None]) -> None:
        """Report to the engine and the log when the disk fails, fills up or recovers, until cancelled.

        Unlike `run`, this never touches the disk, so it goes on while the disk hangs.
        """
        reported = ("", "", "")
        while True:
            await next_tick(FAULT_SECONDS)
            usage = self._storage.usage()
            reasons = (usage.unreadable_reason, usage.read_only_reason, usage.full_reason)
            if reasons != reported:
                reported = reasons
                log_event("error" if any(reasons) else "info", _describe_faults(usage))
                await self._inbox.put(UsageMeasured(usage))


def _describe_faults(usage: Usage) -> str:
    if usage.unreadable_reason:
        return f"the disk cannot be read: {usage.unreadable_reason}"
    if usage.read_only_reason:
        return f"the disk refuses writes: {usage.read_only_reason}"
    if usage.full_reason:
        return f"the disk is full: {usage.full_reason}"
    return "the disk works again"
