"""`Threads` runs the store's blocking work, and knows for how long each call has been running.

Each kind of work has threads of its own, so a read never waits for a write, a long list or a user's slow disk.
"""

from __future__ import annotations

import asyncio
import errno
import threading
from collections.abc import Callable
from functools import partial
from logging import Logger
from typing import NamedTuple, ParamSpec, TypeVar

from ralnode.api import StorageError
from ralnode.api.limits import DISK_TIMEOUT_SECONDS
from ralnode.api.workers import Workers
from ralnode_storage_sqlite.disk import set_idle_io_priority

P = ParamSpec("P")
T = TypeVar("T")


class CallAges(NamedTuple):
    """The ages of the oldest unfinished read and of the oldest unfinished write."""

    read_seconds: float
    write_seconds: float


class _Pool:
    """Threads for one kind of work. Only `advance` moves their clock, so a suspended process does not look like a hung disk."""

    def __init__(self, name: str, count: int = 1, prepare: Callable[[], None] = lambda: None) -> None:
        self.workers = Workers(name, count, prepare)
        self._count = count
        self._now_seconds = 0.0
        self._began: dict[int, float] = {}
        """The time at which each busy thread began its call."""

    async def run(self, work: Callable[[], T]) -> T:
        try:
            done = self.workers.run(partial(self._timed, work))
        except RuntimeError as error:
            raise StorageError("cannot use the store: it was closed meanwhile.") from error
        return await done

    def advance(self, seconds: float) -> float:
        """Move the clock on, and return the age of the oldest running call."""
        self._now_seconds += seconds
        return self._now_seconds - min(self._began.copy().values(), default=self._now_seconds)

    def is_stuck(self, seconds: float) -> bool:
        """Tell whether every thread has been in its call for this long."""
        return sum(self._now_seconds - began >= seconds for began in self._began.copy().values()) == self._count

    def _timed(self, work: Callable[[], T]) -> T:
        thread = threading.get_ident()
        self._began[thread] = self._now_seconds
        try:
            return work()
        finally:
            del self._began[thread]


class Threads:
    """The store's thread pools. After `stop`, new work is refused with StorageError."""

    def __init__(self, read_threads: int, log: Logger, timeout_seconds: float = DISK_TIMEOUT_SECONDS) -> None:
        self._writing = _Pool("storage-write")
        self._syncing = _Pool("storage-sync")
        self._reading = _Pool("storage-read", max(1, read_threads))
        self._background_reading = _Pool("storage-scrub", prepare=partial(_lower_priority, log))
        self._reading_linked = _Pool("storage-linked", max(1, read_threads))
        self._lookups = _Pool("storage-lookup")
        self._scanning = _Pool("storage-scan")
        self._timeout_seconds = timeout_seconds
        self._busy_count = 0

    @property
    def is_busy(self) -> bool:
        """Tell whether a read, write or sync is under way. Index queries and low-priority reads do not count."""
        return self._busy_count > 0

    async def write(self, function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        """Run a call in the writing thread, after all calls passed to `write` before."""
        return await self._run(self._writing, function, *args, **kwargs)

    async def sync(self, function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        """Run part of a commit in its own thread, so that it does not wait for `write`."""
        return await self._run(self._syncing, function, *args, **kwargs)

    async def read(self, function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        return await self._run(self._reading, function, *args, **kwargs)

    async def read_in_background(self, function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        """Run a read at idle I/O priority, where the system supports that."""
        return await self._background_reading.run(partial(function, *args, **kwargs))

    async def read_untimed(self, work: Callable[[], T]) -> T:
        """Run a read that may take minutes on a sound disk, and therefore never counts as a hang."""
        return await self._reading.workers.run(work)

    async def read_linked(self, work: Callable[[], T]) -> T:
        """Read from a user's file. Raise TimeoutError if its disk hangs, which says nothing about the store's disk."""
        if not self._reading_linked.is_stuck(self._timeout_seconds):
            call = asyncio.ensure_future(self._run(self._reading_linked, work))
            try:
                if (await asyncio.wait([call], timeout=self._timeout_seconds))[0]:
                    return call.result()
            finally:
                call.cancel()
        raise TimeoutError(errno.ETIMEDOUT, "Its disk does not answer")

    async def look_up(self, work: Callable[[], T]) -> T:
        """Run a short query of the index."""
        return await self._lookups.run(work)

    async def scan(self, work: Callable[[], T]) -> T:
        """Run a long query of the index."""
        return await self._scanning.run(work)

    def advance(self, seconds: float) -> CallAges:
        """Age the running calls, and return the oldest ages. A scrub read does not age while it yields to other calls."""
        self._reading_linked.advance(seconds)
        reads = [pool.advance(seconds) for pool in (self._reading, self._lookups, self._scanning)]
        reads.append(self._background_reading.advance(0.0 if self.is_busy else seconds))
        return CallAges(max(reads), max(self._writing.advance(seconds), self._syncing.advance(seconds)))

    def stop(self) -> None:
        """Stop all pools. Submitted work for which somebody still waits runs to its end."""
        readers = (self._reading, self._background_reading, self._reading_linked, self._lookups, self._scanning)
        for pool in (self._writing, self._syncing, *readers):
            pool.workers.stop()

    async def _run(self, pool: _Pool, function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        self._busy_count += 1
        try:
            return await pool.run(partial(function, *args, **kwargs))
        finally:
            self._busy_count -= 1


def _lower_priority(log: Logger) -> None:
    try:
        set_idle_io_priority()
    except OSError as error:
        log.warning("the scrub reads at normal disk priority, since ioprio_set failed: %s", error.strerror)
