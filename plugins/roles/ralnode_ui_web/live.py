"""The task that samples the node's status once for all browsers, and feeds the history of the last hour.

While no browser has the page open, it takes a sample every 15 s. Otherwise it samples when the node reports a change,
and every 2 s for values that change with time alone. After each such sample it rests at least 20 times as long as the
sample took. `status_views.py` streams the results.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import aclosing
from typing import Final

from ralnode.api import ClusterStatus, NodeApi, RalnodeError
from ralnode_ui_web.history import RecentSamples

IDLE_SECONDS: Final = 15.0
TICK_SECONDS: Final = 2.0
REST_SECONDS_MIN: Final = 0.5
_REST_FACTOR: Final = 20
"""A page that is open all day may use a twentieth of a core, however large the cluster."""
_AGAIN_SECONDS: Final = 1.0


class Live:
    """The latest status sample. `run` takes the samples, and each stream waits for the next with `after`."""

    def __init__(self, node: NodeApi, log: logging.Logger) -> None:
        self.history = RecentSamples()
        self.status: ClusterStatus | None = None
        self.version = 0
        """The number of samples taken so far."""
        self.is_current = True
        """False while the node gives no new sample, so that `status` is out of date."""
        self.viewers: Counter[str] = Counter()
        """The number of open streams of each visitor."""
        self._node = node
        self._log = log
        self._refreshed = asyncio.Event()
        self._arrived = asyncio.Event()

    @contextlib.contextmanager
    def viewer(self, name: str) -> Iterator[None]:
        """Count an open stream of the visitor `name` for the duration of the context."""
        self.viewers[name] += 1
        self._arrived.set()
        try:
            yield
        finally:
            self.viewers[name] -= 1
            self.viewers += Counter()  # drops the visitors whose count is zero

    async def after(self, version: int) -> int:
        """Wait for a sample later than `version`, and return its number."""
        while self.version <= version:
            await self._refreshed.wait()
        return self.version

    async def run(self) -> None:
        """Take samples until the task is cancelled. Errors lead to a pause and another attempt."""
        while True:
            try:
                await (self._follow() if self.viewers else self._idle())
            except RalnodeError:  # the node is starting or stopping
                await asyncio.sleep(_AGAIN_SECONDS)
            except Exception:
                self._log.exception("the status page could not look at its node; it tries again")
                await asyncio.sleep(IDLE_SECONDS)

    async def _idle(self) -> None:
        self._refresh()
        self._arrived.clear()
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._arrived.wait(), IDLE_SECONDS)

    async def _follow(self) -> None:
        async with aclosing(self._node.changes()) as changes:  # type: ignore[type-var]
            change = asyncio.ensure_future(anext(changes))
            try:
                while self.viewers:
                    began = time.monotonic()
                    self._refresh()
                    await asyncio.sleep(max(REST_SECONDS_MIN, _REST_FACTOR * (time.monotonic() - began)))
                    await asyncio.wait({change}, timeout=TICK_SECONDS)
                    if change.done():
                        change.result()
                        change = asyncio.ensure_future(anext(changes))
            finally:
                change.cancel()
                await asyncio.gather(change, return_exceptions=True)

    def _refresh(self) -> None:
        self.is_current = False  # this stays if the node raises an error
        self.status = self._node.status()
        self.is_current = True
        self.history.note(self.status)
        self.version += 1
        refreshed, self._refreshed = self._refreshed, asyncio.Event()
        refreshed.set()
