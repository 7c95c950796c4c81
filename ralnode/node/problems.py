"""Collects the problems that a node's parts report, and keeps them up to date in its node record, where peers see them.

To report a new kind of problem, append a function to `node.problems.sources`, and describe the kind in api/problems.py.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from typing import Final

from ralnode.api.problems import Problem
from ralnode.core.clock import clock
from ralnode.core.loop.inbox import Inbox
from ralnode.engine.cluster.problem_records import Problems, Throttle, merge
from ralnode.engine.engine import Engine
from ralnode.engine.events import ProblemsChanged
from ralnode.util.ticks import next_tick

_POLL_SECONDS: Final = 1.0


class ProblemReporter:
    """The sources of one node's problems, and the loop that passes changes on to the engine."""

    def __init__(self, *sources: Callable[[], Iterable[Problem]]) -> None:
        self.sources = list(sources)
        """The functions that return problems. They run on the event loop every second and for every status, so must be
        cheap.
        """

    def current(self) -> Problems:
        """Return the merged problems of all sources."""
        return merge(problem for source in self.sources for problem in source())

    async def run(self, engine: Engine, inbox: Inbox) -> None:
        """Report changes until cancelled."""
        throttle = Throttle()
        await asyncio.sleep(_POLL_SECONDS)  # a very short scan at the start is never reported
        while True:
            if (due := throttle.due(self.current(), engine.me.problems, clock().seconds)) is not None:
                await inbox.put(ProblemsChanged(due))
            await next_tick(_POLL_SECONDS)
