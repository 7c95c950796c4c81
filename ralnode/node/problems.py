"""`ProblemReporter`: gathers this node's problems and keeps its record up to date.

To report a new kind, append a function to `node.problems.sources`, and give the kind its words in api/problems.py.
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

_POLL_SECONDS: Final = 1.0


class ProblemReporter:
    def __init__(self, *sources: Callable[[], Iterable[Problem]]) -> None:
        self.sources = list(sources)
        """Called on the event loop every second and for every status, so each must be cheap."""

    def current(self) -> Problems:
        return merge(problem for source in self.sources for problem in source())

    async def run(self, engine: Engine, inbox: Inbox) -> None:
        """Report changes until cancelled."""
        throttle = Throttle()
        while True:
            await asyncio.sleep(_POLL_SECONDS)  # first, so that a scan which ends at once is never told
            if (due := throttle.due(self.current(), engine.me.problems, clock().seconds)) is not None:
                await inbox.put(ProblemsChanged(due))
