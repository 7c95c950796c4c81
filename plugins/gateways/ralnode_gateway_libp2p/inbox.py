"""The receive buffer that sockets (`tcp.py`) and streams (`yamux.py`) share, and the reading of length-prefixed
messages.

`Channel` is the interface that both offer, so that protocol code can run on either.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Protocol

from ralnode_gateway_libp2p.fields import Buffer, WireError


class EndedError(Exception):
    """The connection or stream has ended: closed by the peer, reset, lost, or cut off."""


class Channel(Protocol):
    """A two-way byte channel: a socket or a stream."""

    async def exactly(self, count: int) -> bytes:
        """Read exactly `count` bytes. Raises EndedError if the channel ends first."""
        ...

    async def send(self, data: Buffer) -> None:
        """Send data, and wait until there is room for more. Raises EndedError if the channel has ended."""
        ...


class Inbox:
    """A queue of bytes that were received and not yet read. It supports only one reader at a time."""

    def __init__(self, taken: Callable[[int], None] | None = None) -> None:
        """Create an empty inbox. `taken` is called with the size of each piece that `exactly` consumes, for flow
        control.
        """
        self._pieces: deque[Buffer] = deque()
        self._taken = taken
        self._changed = asyncio.Event()
        self._end: str | None = None
        self.size_bytes = 0

    def put(self, piece: Buffer) -> None:
        """Append received bytes. They are not copied, so the caller must not change them afterwards."""
        self._pieces.append(piece)
        self.size_bytes += len(piece)
        self._changed.set()

    def end(self, reason: str) -> None:
        """Mark the end of the input. Buffered bytes can still be read."""
        if self._end is None:
            self._end = reason
            self._changed.set()

    @property
    def is_ended(self) -> bool:
        return self._end is not None

    async def exactly(self, count: int) -> bytes:
        parts: list[Buffer] = []
        while count:
            if not self._pieces:
                await self._more()
                continue
            piece = self._pieces.popleft()
            if len(piece) > count:
                self._pieces.appendleft(memoryview(piece)[count:])
                piece = piece[:count]
            parts.append(piece)
            count -= len(piece)
            self.size_bytes -= len(piece)
            if self._taken is not None:
                self._taken(len(piece))
        return b"".join(parts)

    def rest(self) -> bytes:
        """Remove and return all buffered bytes."""
        rest = b"".join(self._pieces)
        self._pieces.clear()
        self.size_bytes = 0
        return rest

    async def _more(self) -> None:
        if self._end is not None:
            raise EndedError(self._end)
        self._changed.clear()
        await self._changed.wait()


async def read_length(channel: Channel, most: int) -> int:
    """Read a varint. Raises WireError if it is malformed or exceeds `most`, and EndedError if the channel ends."""
    length = shift = 0
    while True:
        (byte,) = await channel.exactly(1)
        length |= (byte & 0x7F) << shift
        if length > most:
            raise WireError(f"a message of {length} bytes or more; {most} are allowed")
        if byte < 0x80:
            return length
        shift += 7
        if shift > 63:
            raise WireError("a length that does not end")


async def read_message(channel: Channel, bytes_max: int) -> bytes | None:
    """Read the next length-prefixed message, or return None at the end of the stream. Raises WireError if it is too
    long, and EndedError if it is cut off.
    """
    try:
        length = await read_length(channel, bytes_max)
    except EndedError:
        return None
    return await channel.exactly(length)
