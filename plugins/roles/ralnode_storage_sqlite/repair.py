"""`IndexRepair` has the index of a running store checked as soon as it seems corrupt, and rebuilt if it is.

The store is closed meanwhile, and its status says why. The node stays up, and reads from its peers.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from logging import Logger
from typing import Final, TypeAlias

from ralnode.api import StorageError
from ralnode.util.ticks import seconds_to_tick
from ralnode_storage_sqlite.faults import DiskHealth

Reopen: TypeAlias = Callable[[Callable[[str], None]], Awaitable[bool]]
"""A function that closes and opens the store, reports its progress from a thread, and returns whether the index was
rebuilt.
"""

_RETRY_TICKS: Final = 5
_REST_FACTOR: Final = 10
"""The pause after an attempt lasts at least this many times as long as the attempt, so that the disk can rest."""


class IndexRepair:
    """Runs a background task from its creation until `stop`, which reopens the store when its index is suspect."""

    def __init__(self, faults: DiskHealth, reopen: Reopen, tick_seconds: float, log: Logger) -> None:
        self._faults = faults
        self._reopen = reopen
        self._tick_seconds = tick_seconds
        self._log = log
        self._stopping = asyncio.Event()
        self._task = asyncio.create_task(self._run(), name="storage-repair")

    async def stop(self) -> None:
        """Wait until nothing touches the files any more. A rebuild ends at its next report of progress."""
        self._stopping.set()
        await asyncio.shield(self._task)

    async def _run(self) -> None:
        faults = self._faults
        pause_seconds = seconds_to_tick(self._tick_seconds)
        while await self._rest(pause_seconds):
            pause_seconds = seconds_to_tick(self._tick_seconds)
            if faults.reopening or (faults.is_index_suspect and faults.will_rebuild):
                began = time.monotonic()
                await self._attempt()
                pause_seconds = max(_RETRY_TICKS * self._tick_seconds, _REST_FACTOR * (time.monotonic() - began))

    async def _rest(self, seconds: float) -> bool:
        """Sleep, and return False if the store is closing."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._stopping.wait()
        return not self._stopping.is_set()

    async def _attempt(self) -> None:
        faults = self._faults
        faults.reopening = "index.db cannot be read properly, and is being checked"
        try:
            is_rebuilt = await self._reopen(self._note_progress)
        except StorageError as error:
            faults.reopening = str(error).rstrip(".")
            return
        except Exception as error:  # the status must not go on saying that a rebuild is under way
            self._log.exception("rebuilding the index has failed")
            faults.reopening = f"index.db cannot be checked: {error!r}"
            return
        faults.reopening, faults.is_index_suspect, faults.is_index_inconsistent = "", False, False
        faults.may_rebuild = not is_rebuilt
        if not is_rebuilt:
            self._log.warning("index.db is sound, although a read of it has failed. Check the disk and its cables")

    def _note_progress(self, line: str) -> None:
        """Show in the status how far the rebuild is, or end it. This runs in the thread of the rebuild."""
        self._faults.reopening = f"index.db is being rebuilt: {line}"
        if self._stopping.is_set():
            raise StorageError("the store is closing")
