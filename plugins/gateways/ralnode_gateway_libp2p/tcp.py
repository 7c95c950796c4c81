"""The TCP layer below a libp2p connection, as an asyncio protocol with write batching and back pressure.

All sockets read into one shared buffer, so an idle connection takes almost no memory. `host.py` creates each `Wire`,
and `connection.py` runs Noise on it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TypeAlias

from ralnode.api.serve import TakingWatch
from ralnode_gateway_libp2p.fields import Buffer, WireError
from ralnode_gateway_libp2p.inbox import EndedError, Inbox
from ralnode_gateway_libp2p.limits import FLUSH_BYTES, STUCK_SECONDS_MAX, WRITE_BUFFER_BYTES

Sink: TypeAlias = Callable[[memoryview], int]
"""A consumer of received bytes, which returns how many it has used. It gets the rest again together with later bytes,
and must copy whatever it keeps. It raises WireError for bad input.
"""


class Wire(asyncio.BufferedProtocol):
    """One TCP socket. It serves as a `Channel` during the handshake. After `hand_over`, all received bytes go to a
    sink.
    """

    def __init__(self, shared: memoryview, on_connected: Callable[[Wire], None]) -> None:
        self._shared = shared
        self._rest = b""
        self._inbox = Inbox()
        self._sink: Sink = self._keep
        self._on_connected = on_connected
        self.on_lost: Callable[[str], None] = lambda _reason: None
        """The callback for the end of the connection, which gets the reason."""
        self.on_fault: Callable[[str], None] = self.cut
        """The callback for input that the sink rejects. It must close the connection."""
        self._out: list[Buffer] = []
        self._out_bytes = 0
        self._writable = asyncio.Event()
        self._writable.set()
        self._reason = "the connection was closed"
        self.transport: asyncio.Transport

    # --- what asyncio calls

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        self.transport = transport
        transport.set_write_buffer_limits(WRITE_BUFFER_BYTES)
        self._watch = TakingWatch(transport, STUCK_SECONDS_MAX)
        self._on_connected(self)

    def get_buffer(self, _size_hint: int) -> memoryview:
        rest = len(self._rest)
        self._shared[:rest] = self._rest
        return self._shared[rest:]

    def buffer_updated(self, count: int) -> None:
        if self.transport.is_closing():
            return
        self._take(self._shared[: len(self._rest) + count])

    def pause_writing(self) -> None:
        self._watch.paused()
        self._writable.clear()

    def resume_writing(self) -> None:
        self._writable.set()

    def connection_lost(self, exc: Exception | None) -> None:
        self._watch.end()
        self._writable.set()
        if exc is not None:
            self._reason = f"the connection was lost: {exc}"
        self._inbox.end(self._reason)
        self.on_lost(self._reason)

    # --- what we call

    async def exactly(self, count: int) -> bytes:
        self._resume_reading()
        return await self._inbox.exactly(count)

    async def send(self, data: Buffer) -> None:
        self.write(data)
        await self.ready()

    def write(self, *pieces: Buffer) -> None:
        """Queue data without waiting; a bulk sender should await `ready` first. Small pieces from the same loop
        iteration are written together.
        """
        if not self._out:
            asyncio.get_running_loop().call_soon(self._flush)
        self._out += pieces
        self._out_bytes += sum(map(len, pieces))
        if self._out_bytes >= FLUSH_BYTES:
            self._flush()

    def _flush(self) -> None:
        out, self._out, self._out_bytes = self._out, [], 0
        if out and not self.transport.is_closing():
            self.transport.writelines(out)

    async def ready(self) -> None:
        """Wait until the socket's buffer has room. Raises EndedError if the connection is closing."""
        await self._writable.wait()
        if self.transport.is_closing():
            raise EndedError(self._reason)

    @property
    def is_full(self) -> bool:
        """Tell whether the write buffer is full, because the peer reads too slowly."""
        return not self._writable.is_set()

    def hand_over(self, sink: Sink) -> None:
        """Send all received bytes to `sink` from now on, beginning with those that are already buffered."""
        self._sink = sink
        self._resume_reading()
        self._take(memoryview(self._inbox.rest()))

    def cut(self, reason: str) -> None:
        """Close the socket at once, discarding unsent data."""
        if not self.transport.is_closing():
            self._reason = reason
            self.transport.abort()

    def _resume_reading(self) -> None:
        if not self.transport.is_closing():
            self.transport.resume_reading()

    def _take(self, data: memoryview) -> None:
        try:
            used = self._sink(data)
        except WireError as error:
            self._rest = b""
            self.on_fault(str(error))
            return
        self._rest = bytes(data[used:])

    def _keep(self, data: memoryview) -> int:
        """Buffer handshake bytes, and pause reading until the next step asks for them."""
        self._inbox.put(bytes(data))
        self.transport.pause_reading()
        return len(data)


def now() -> float:
    """Return the event loop's time in seconds."""
    return asyncio.get_running_loop().time()
