"""`DiskMonitor` notices a disk that hangs, frees the callers that wait for it, and notices when a fault has passed.

A system call that hangs cannot be interrupted. Its thread stays where it is, and the store carries on from there when
the disk answers again.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final, TypeAlias, TypeVar

from ralnode.api import StorageError
from ralnode.util.ticks import next_tick
from ralnode_storage_sqlite.disk import Disk
from ralnode_storage_sqlite.faults import CHECK_DISK, DiskHealth, UnreadableError
from ralnode_storage_sqlite.probe import probe_reads, probe_segment, probe_writes
from ralnode_storage_sqlite.store_dir import StoreDir
from ralnode_storage_sqlite.threads import Threads

T = TypeVar("T")
Read: TypeAlias = Callable[[], Awaitable[object]]

_TICK_SECONDS_MAX: Final = 1.0
_TICKS_PER_TIMEOUT_MIN: Final = 4
_FULL_TICKS: Final = 10
"""The ticks between test writes to a full disk. A small test may fit where the real write did not, and hide the fault."""


class DiskMonitor:
    """Watches the disk for hangs and for recovery. The store passes its callers' reads and writes through `read` and
    `abort_on_hang`, and runs both `watch_` methods.
    """

    def __init__(self, faults: DiskHealth, timeout_seconds: float) -> None:
        self.tick_seconds = min(_TICK_SECONDS_MAX, timeout_seconds / _TICKS_PER_TIMEOUT_MIN)
        self._faults = faults
        self._timeout_seconds = timeout_seconds
        self._tick_count = 0
        self._callers: dict[asyncio.Timeout, int] = {}
        """The tick in which each waiting caller began to wait."""
        self._failed_reads: dict[int | None, Read] = {}
        """The latest read that failed in each segment. The key None stands for the other files, such as the index."""

    async def abort_on_hang(self, work: Awaitable[T]) -> T:
        """Await `work`. While the disk hangs, cancel it after a tick or two and raise StorageError.

        A change that was cancelled may still be carried out later, so do not use this to delete or release blocks.
        """
        limit = asyncio.timeout(None)
        try:
            async with limit:
                self._callers[limit] = self._tick_count
                try:
                    return await work
                finally:
                    del self._callers[limit]
        except TimeoutError:
            if not limit.expired():
                raise
        raise StorageError(f"the disk hangs: it has not answered for {self._timeout_seconds:g} s. {CHECK_DISK}.")

    async def read(self, attempt: Callable[[], Awaitable[T]]) -> T:
        """Run a read under `abort_on_hang`. If it fails, the status names the error until the files that failed can be read again."""
        try:
            return await self.abort_on_hang(attempt())
        except UnreadableError as error:
            self._note_failed_read(attempt, error)
            raise

    async def watch_for_hangs(self, threads: Threads) -> None:
        """Keep `hung_read` and `hung_write` up to date until cancelled."""
        reason = f"it hangs, and has not answered for {self._timeout_seconds:g} s"
        try:
            while True:
                await next_tick(self.tick_seconds)
                ages = threads.advance(self.tick_seconds)
                self._faults.hung_read = reason if ages.read_seconds > self._timeout_seconds else ""
                self._faults.hung_write = reason if ages.write_seconds > self._timeout_seconds else ""
                if max(ages) > self._timeout_seconds:
                    self._time_out_callers()
                self._tick_count += 1
        finally:
            self._faults.hung_read = self._faults.hung_write = ""

    async def watch_for_recovery(self, threads: Threads, store_dir: StoreDir, disk: Disk) -> None:
        """Try again what has failed, and clear each fault that has passed, until cancelled."""
        faults, full_ticks = self._faults, 0
        while True:
            await next_tick(self.tick_seconds)
            if faults.failed_probe:
                faults.failed_probe = await threads.read(probe_reads, disk, store_dir)
            if faults.refused_write:
                faults.refused_write = await threads.write(probe_writes, disk, store_dir)
            full_ticks = full_ticks + 1 if faults.full_write else 0
            if full_ticks >= _FULL_TICKS:
                full_ticks, faults.full_write = 0, await threads.write(probe_writes, disk, store_dir, needs_room=True)
            with suppress(StorageError):
                await self._retry_reads(threads, store_dir, disk)

    def forget_failed_reads(self) -> None:
        self._faults.failed_read = ""
        self._failed_reads.clear()

    def _note_failed_read(self, attempt: Read, error: UnreadableError) -> None:
        self._faults.failed_read = error.reason
        for segment in error.segments or (None,):
            self._failed_reads[segment] = attempt

    async def _retry_reads(self, threads: Threads, store_dir: StoreDir, disk: Disk) -> None:
        """Repeat the failed reads until one fails again, and clear the fault if none is left. Raises StorageError."""
        for segment, attempt in list(self._failed_reads.items()):
            # The read alone proves nothing about the segment if its blocks have been deleted meanwhile.
            if segment is not None and (reason := await threads.read(probe_segment, disk, store_dir, segment)):
                self._faults.failed_read = reason
                return
            try:
                await attempt()
            except UnreadableError as error:
                self._note_failed_read(attempt, error)
                return
            if self._failed_reads.get(segment) is attempt:
                del self._failed_reads[segment]
        if not self._failed_reads:
            self._faults.failed_read = ""

    def _time_out_callers(self) -> None:
        """Time out the waiting callers. Those that came in this tick wait one more, since their part of the disk may work."""
        for limit, tick in self._callers.items():
            if tick < self._tick_count and not limit.expired():
                limit.reschedule(0)
