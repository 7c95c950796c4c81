"""yamux, which carries many streams over one connection, each with its own flow-control window.

`Mux` is one end. `connection.py` feeds it decrypted bytes and sends the frames that it writes, so this module knows
neither sockets nor encryption. See https://github.com/hashicorp/yamux/blob/master/spec.md
"""

from __future__ import annotations

import asyncio
import struct
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, NamedTuple, Protocol

from ralnode_gateway_libp2p import limits
from ralnode_gateway_libp2p.fields import Buffer, WireError
from ralnode_gateway_libp2p.inbox import EndedError, Inbox

PROTOCOL: Final = "/yamux/1.0.0"
BODY_BYTES_MAX: Final = 65_507
"""The largest body of a frame that is sent. With its header, it fills exactly one Noise message."""
DATA, WINDOW, PING, GO_AWAY = range(4)
SYN, ACK, FIN, RST = 1, 2, 4, 8
_HEADER: Final = struct.Struct(">BBHII")
_PROTOCOL_ERROR: Final = 1


class Header(NamedTuple):
    version: int
    kind: int
    flags: int
    stream: int
    length: int
    """The size of a data frame's body. In other frames it is a window increment, a ping value or an error code."""


class Link(Protocol):
    """The connection to which a `Mux` writes its frames."""

    @property
    def is_full(self) -> bool:
        """Tell whether the write buffer is full, because the peer reads too slowly."""
        ...

    def write_frame(self, frame: bytes) -> None: ...

    async def ready(self) -> None:
        """Wait until there is room to write. Raises EndedError if the connection has ended."""
        ...


@dataclass(slots=True)
class UnreadCounter:
    """The count of bytes, over all connections, that were received but are not yet part of a complete message."""

    total_bytes: int = 0


class Stream:
    """One stream, which implements `Channel`. Its user must finish with `close`, or with `reset` after an error."""

    def __init__(self, mux: Mux, number: int, flags: int) -> None:
        self.number = number
        self._mux = mux
        self._flags = flags
        """The flags to send with the next frame."""
        self._inbox = Inbox(self._taken)
        self._window_bytes = self._granted_bytes = limits.WINDOW_BYTES
        self._taken_bytes = 0
        """The bytes read since the last window update."""
        self._joining_bytes = 0
        """The bytes consumed by a read that has not finished yet."""
        self._send_window_bytes = limits.WINDOW_BYTES
        self._writable = asyncio.Event()
        self._writable.set()
        self._end: str | None = None
        """The reason why nothing more can be sent, or None while the stream is writable."""

    # --- reading

    async def exactly(self, count: int) -> bytes:
        try:
            return await self._inbox.exactly(count)
        finally:
            self._mux.count_unread(-self._joining_bytes)
            self._joining_bytes = 0

    def widen(self, window_bytes: int) -> None:
        """Raise the receive window to `window_bytes`, so that the peer can send that much ahead of the reader."""
        more, self._window_bytes = window_bytes - self._window_bytes, max(window_bytes, self._window_bytes)
        if more > 0:
            self._grant(more)

    def _taken(self, count: int) -> None:
        self._joining_bytes += count
        self._taken_bytes += count
        if 2 * self._taken_bytes >= self._window_bytes and not self._inbox.is_ended:
            self._grant(self._taken_bytes)
            self._taken_bytes = 0

    def _grant(self, count: int) -> None:
        self._granted_bytes += count
        self._frame(WINDOW, length=count)

    # --- writing

    async def send(self, data: Buffer) -> None:
        """Send data, waiting for the peer's window and for room in the socket. There is no timeout. Raises EndedError
        if the stream ends.
        """
        left = memoryview(data)
        while left:
            await self._mux.link.ready()
            if not self._send_window_bytes and self._end is None:
                self._writable.clear()
                await self._writable.wait()
            if self._end is not None:
                raise EndedError(self._end)
            part = left[: min(self._send_window_bytes, BODY_BYTES_MAX)]
            self._send_window_bytes -= len(part)
            self._frame(DATA, part)
            left = left[len(part) :]

    def end(self) -> None:
        """Close the sending direction. The peer's data can still be read."""
        if self._end is None:
            self._frame(WINDOW, flags=FIN)
            self._close("this side has ended the stream")

    def close(self) -> None:
        """Close the sending direction, and discard whatever the peer still sends."""
        self.end()
        self.fail("this side has closed the stream")

    def reset(self) -> None:
        """Abort the stream, which tells the peer that the data is incomplete."""
        if self._end is None or not self._inbox.is_ended:
            self._frame(WINDOW, flags=RST)
            self.fail("this side has reset the stream")

    def _frame(self, kind: int, body: Buffer = b"", *, flags: int = 0, length: int = 0) -> None:
        flags, self._flags = flags | self._flags, 0
        self._mux.write(kind, flags, self.number, body, length)

    # --- what the mux tells

    def receive(self, body: Buffer) -> None:
        """Buffer data from the peer. Raises WireError if it exceeds the window or the limit on unread bytes."""
        self._granted_bytes -= len(body)
        if self._granted_bytes < 0:
            raise WireError("a stream has more than its window")
        if not self._inbox.is_ended:
            self._mux.count_unread(len(body))
            self._inbox.put(bytes(body) if len(body) < limits.PIECE_BYTES_MIN else body)

    def grant(self, count: int) -> None:
        self._send_window_bytes += count
        if self._send_window_bytes > limits.SEND_WINDOW_BYTES_MAX:
            raise WireError("a window that is too large")
        if self._send_window_bytes:
            self._writable.set()

    def receive_end(self) -> None:
        self._inbox.end("the peer has ended the stream")
        self._forget_if_over()

    def fail(self, reason: str) -> None:
        """End both directions without telling the peer, and discard unread data."""
        self._inbox.end(reason)
        self._mux.count_unread(-self._inbox.size_bytes)
        self._inbox.rest()
        self._close(reason)

    def _close(self, reason: str) -> None:
        self._end = self._end or reason
        self._writable.set()
        self._forget_if_over()

    def _forget_if_over(self) -> None:
        if self._end is not None and self._inbox.is_ended:
            self._mux.streams.pop(self.number, None)


class Mux:
    """One end of a multiplexed connection. `feed` raises WireError for a protocol violation, after which the connection
    must be closed.
    """

    def __init__(self, link: Link, unread: UnreadCounter, accept: Callable[[Stream], None], *, is_dialer: bool) -> None:
        """Create an end without streams. `accept` is called with each stream that the peer opens."""
        self.link = link
        self.streams: dict[int, Stream] = {}
        self._unread = unread
        self._unread_bytes = 0
        self._accept = accept
        self._next = 1 if is_dialer else 2
        self._head = b""
        """The bytes of an incomplete frame header."""
        self._body_bytes = 0
        """The bytes of the current frame's body that are still to come."""
        self._reading: Stream | None = None
        """The stream that gets the current frame's body, or None to discard it."""
        self._at_end = 0

    def open(self) -> Stream:
        stream = self.streams[self._next] = Stream(self, self._next, SYN)
        self._next += 2
        return stream

    def ping(self) -> None:
        """Send a ping. The reply is not tracked, because any received data shows that the peer is alive."""
        self.write(PING, SYN, 0)

    def go_away(self) -> None:
        self.write(GO_AWAY, 0, 0, length=_PROTOCOL_ERROR)

    def fail(self, reason: str) -> None:
        """End all streams, because the connection is gone."""
        for stream in list(self.streams.values()):
            stream.fail(reason)

    def write(self, kind: int, flags: int, stream: int, body: Buffer = b"", length: int = 0) -> None:
        self.link.write_frame(b"".join((_HEADER.pack(0, kind, flags, stream, len(body) or length), body)))

    def _reply(self, kind: int, flags: int, stream: int, length: int = 0) -> None:
        """Send a control frame from the receive path. That path cannot wait, so the frame is dropped if the write
        buffer is full.
        """
        if not self.link.is_full:
            self.write(kind, flags, stream, length=length)

    def count_unread(self, count: int) -> None:
        """Adjust the count of unread bytes. Raises WireError if the total is over its limit and this connection has
        more than its share.
        """
        self._unread_bytes += count
        self._unread.total_bytes += count
        if (
            count > 0
            and self._unread.total_bytes > limits.UNREAD_BYTES_MAX
            and self._unread_bytes > limits.UNREAD_SHARE_BYTES
        ):
            raise WireError("it sends much that it does not complete, and there is no more room for it")

    # --- reading

    def feed(self, data: Buffer) -> None:
        """Process received bytes, in pieces of any size. The caller must not change them afterwards."""
        view = memoryview(data)
        while view:
            if self._body_bytes:
                view = self._feed_body(view)
                continue
            missing_bytes = _HEADER.size - len(self._head)
            head, view = self._head + view[:missing_bytes], view[missing_bytes:]
            if len(head) < _HEADER.size:
                self._head = head
                return
            self._head = b""
            self._take(Header._make(_HEADER.unpack(head)))

    def _feed_body(self, view: memoryview) -> memoryview:
        body = view[: self._body_bytes]
        self._body_bytes -= len(body)
        if self._reading is not None:
            self._reading.receive(body)
            if not self._body_bytes:
                self._flag(self._reading, self._at_end)
        return view[len(body) :]

    def _take(self, header: Header) -> None:
        if header.version or header.kind > GO_AWAY:
            raise WireError("this is not yamux")
        if header.kind == PING:
            if header.flags & SYN:
                self._reply(PING, ACK, 0, header.length)
        elif header.kind == GO_AWAY:
            return  # the peer closes the connection itself
        elif header.stream == 0:
            raise WireError("data for no stream")
        else:
            self._take_of_stream(header)

    def _take_of_stream(self, header: Header) -> None:
        stream = self._opened(header.stream) if header.flags & SYN else self.streams.get(header.stream)
        ending = header.flags & (FIN | RST)
        if header.kind == DATA and header.length:
            if header.length > limits.FRAME_BYTES_MAX:
                raise WireError(f"a frame of {header.length} bytes")
            self._body_bytes, self._reading, self._at_end = header.length, stream, ending
        elif stream is not None:
            if header.kind == WINDOW:
                stream.grant(header.length)
            self._flag(stream, ending)

    def _flag(self, stream: Stream, ending: int) -> None:
        if ending & RST:
            stream.fail("the peer has reset the stream")
        elif ending & FIN:
            stream.receive_end()

    def _opened(self, number: int) -> Stream | None:
        """Accept a stream that the peer opens, or refuse it and return None if the peer has too many. Stream numbers
        may arrive out of order.
        """
        if number % 2 == self._next % 2 or number in self.streams:
            raise WireError("a stream with a number that it cannot have")
        if sum(each % 2 == number % 2 for each in self.streams) >= limits.STREAMS_PER_PEER_MAX:
            self._reply(WINDOW, RST, number)
            return None
        stream = self.streams[number] = Stream(self, number, ACK)
        self._accept(stream)
        return stream
