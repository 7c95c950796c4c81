"""`Threads`: where blocking work goes. One thread writes, in order; one syncs beside it; a few read and hash; and one reads
in the background."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from logging import Logger
from typing import ParamSpec, TypeVar

from ralnode.api.workers import Workers
from ralnode_storage_sqlite.disk import serve_last

P = ParamSpec("P")
T = TypeVar("T")


class Threads:
    def __init__(self, read_threads: int, log: Logger) -> None:
        self._writing = Workers("storage-write")
        self._syncing = Workers("storage-sync")
        self._reading = Workers("storage-read", max(1, read_threads))
        self._reading_last = Workers("storage-scrub", prepare=partial(_lower_priority, log))
        self._busy_count = 0

    @property
    def is_busy(self) -> bool:
        """Whether anything is under way that somebody may wait for."""
        return self._busy_count > 0

    async def write(self, function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        """Runs after everything handed to `write` before."""
        return await self._run(self._writing, function, *args, **kwargs)

    async def sync(self, function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        """For what belongs to a commit; it does not wait for what `write` is at."""
        return await self._run(self._syncing, function, *args, **kwargs)

    async def read(self, function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        return await self._run(self._reading, function, *args, **kwargs)

    async def read_last(self, function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        """For what can wait: the system reads it when the disk is idle, where it can."""
        return await self._reading_last.run(partial(function, *args, **kwargs))

    def stop(self) -> None:
        """What was handed over, and is still waited for, ends by itself."""
        for pool in (self._writing, self._syncing, self._reading, self._reading_last):
            pool.stop()

    async def _run(self, pool: Workers, function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        self._busy_count += 1
        try:
            return await pool.run(partial(function, *args, **kwargs))
        finally:
            self._busy_count -= 1


def _lower_priority(log: Logger) -> None:
    try:
        serve_last()
    except OSError as error:
        log.warning("the scrub reads at normal disk priority, since ioprio_set failed: %s", error.strerror)
