"""Reports a node's state to systemd (sd_notify(3)): READY, STATUS, STOPPING, timeout extensions and watchdog pings.

node/lifecycle.py owns the `Notifier`. Without systemd, nothing is sent. `StoreProbe` lets the watchdog notice a block
store that hangs.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Awaitable, Callable, Mapping
from typing import Final

from ralnode.api import BlockKey, RalnodeError, Storage, StorageError
from ralnode.core.limits import (
    EXTEND_TIMEOUT_SECONDS,
    PROGRESS_SECONDS_MAX,
    START_SECONDS_MAX,
    STATUS_SECONDS,
    WATCHDOG_STORE_FACTOR,
)
from ralnode.dag import cid
from ralnode.engine.placement.space_offer import has_failed

DOCUMENT: Final = b"node/watchdog"
"""The state key that the watchdog reads and deletes. No document is ever saved under it."""
KEY: Final[BlockKey] = cid.make(cid.RAW, b"a block for the watchdog to look for")


class Notifier:
    """The sender of notifications to systemd.

    It ignores WATCHDOG_PID. In the single-file executable that variable names the bootloader process, so no ping would
    ever be sent.
    """

    def __init__(self, environ: Mapping[str, str]) -> None:
        address = environ.get("NOTIFY_SOCKET", "")
        self._address = "\0" + address[1:] if address.startswith("@") else address
        usec = environ.get("WATCHDOG_USEC", "")
        self.watchdog_seconds = int(usec) / 1e6 if usec.isdigit() and int(usec) else None
        self._status = ""

    def ready(self) -> None:
        self._send("READY=1")

    def stopping(self) -> None:
        self._send("STOPPING=1")

    def status(self, text: str) -> None:
        """Set the line that `systemctl status` shows, unless it is unchanged."""
        line = " ".join(text.split())
        if line != self._status:
            self._status = line
            self._send(f"STATUS={line}")

    def ping(self) -> None:
        self._send("WATCHDOG=1")

    async def extend_start_timeout(self, every_seconds: float = EXTEND_TIMEOUT_SECONDS) -> None:
        """Keep extending systemd's start timeout, up to START_SECONDS_MAX, since upgrading or repairing a store can
        take long.
        """
        for _ in range(int(START_SECONDS_MAX / every_seconds)):
            await asyncio.sleep(every_seconds)
            self._send(f"EXTEND_TIMEOUT_USEC={int(3 * every_seconds * 1e6)}")

    def progress(self, line: str) -> None:
        """Show the progress of a slow step of the start, and extend systemd's start timeout. Any thread may call this.

        The extension is long enough for the next report to arrive, even from a slow disk that is busy with one fsync.
        """
        self.status(line)
        self._send(f"EXTEND_TIMEOUT_USEC={int(PROGRESS_SECONDS_MAX * 1e6)}")

    async def update_status(self, sentence: Callable[[], str], every_seconds: float = STATUS_SECONDS) -> None:
        """Keep the status line set to `sentence()` until cancelled. Return at once without systemd."""
        while self._address:
            self.status(sentence())
            await asyncio.sleep(every_seconds)

    async def watch(
        self, store_reads: Callable[[], Awaitable[object]], store_writes: Callable[[], Awaitable[object]]
    ) -> None:
        """Ping at half the watchdog's time while the event loop and the store answer. Return at once without a watchdog.

        The store may take several times the watchdog's time, since a disk that is slow or spins up is no hang.
        """
        if self.watchdog_seconds is None:
            return
        read, write = _Probe(store_reads), _Probe(store_writes)
        seconds_max = WATCHDOG_STORE_FACTOR * self.watchdog_seconds
        try:
            while True:
                read_seconds, write_seconds = read.waited_seconds(), write.waited_seconds()
                await asyncio.sleep(0)  # a store that refuses at once has done so now
                if read.has_failed or read_seconds > seconds_max:
                    self.status("the block store does not answer")
                elif write_seconds > seconds_max:
                    self.status("the block store does not write")
                else:
                    self.ping()
                await asyncio.sleep(self.watchdog_seconds / 2)
        finally:
            read.cancel()
            write.cancel()

    def _send(self, message: str) -> None:
        if not self._address:
            return
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC) as out:
                out.setblocking(False)
                out.sendto(message.encode(), self._address)
        except OSError:
            return  # systemd went away or its queue is full: no reason to stop serving


class _Probe:
    """A call that is repeated, one at a time, with the time for which the current call has been waiting."""

    def __init__(self, ask: Callable[[], Awaitable[object]]) -> None:
        self.has_failed = False
        """Whether the last call that returned has raised an error."""
        self._ask = ask
        self._task: asyncio.Task[object] | None = None
        self._since = 0.0

    def waited_seconds(self) -> float:
        """Return how long the current call has waited. If the last call has ended, even with an error, start a new one
        first.
        """
        now = asyncio.get_running_loop().time()
        if self._task is None or self._task.done():
            self._task, self._since = asyncio.ensure_future(self._call()), now
        return now - self._since

    async def _call(self) -> None:
        try:
            await self._ask()
        except RalnodeError:
            self.has_failed = True
        else:
            self.has_failed = False

    def cancel(self) -> None:
        if self._task is not None:
            self._task.cancel()


class StoreProbe:
    """The watchdog's requests to the store. They make each of its threads answer, and they change nothing."""

    def __init__(self, storage: Storage) -> None:
        self._storage = storage

    async def reads(self) -> None:
        """Read a state document and look up a block, since a store may serve these on different threads.

        A store that reports a disk fault counts as having answered. Ending the node would not mend the disk, and would
        hide the cause.
        """
        try:
            await self._storage.load_state(DOCUMENT)
            await self._storage.held([KEY])
        except StorageError:
            if not has_failed(self._storage.usage()):
                raise

    async def writes(self) -> None:
        """Delete a document that does not exist. This writes no byte, but proves that the store's writer thread
        responds.
        """
        await self._storage.save_state({DOCUMENT: None})
