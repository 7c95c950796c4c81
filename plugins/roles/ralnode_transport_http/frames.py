"""The frames of a channel, which is a lasting connection that carries many small calls at once.

A frame has a head of nine bytes, and a body. The head holds the body's length, the number of the call, and a kind. In a
call the kind is the method. In an answer it says whether the body is the result or the reason for a failure.
channel_client.py sends calls, and channel_server.py answers them.
"""

from __future__ import annotations

import asyncio
import struct
from typing import Final, NamedTuple

from ralnode.api import PeerError
from ralnode_transport_http import bounds

RESULT: Final = 0
FAILURE: Final = 1
NUMBERS: Final = 1 << 32
_HEAD: Final = struct.Struct(">IIB")


class Frame(NamedTuple):
    number: int
    kind: int
    body: bytes


def encode_head(number: int, kind: int, size_bytes: int) -> bytes:
    return _HEAD.pack(size_bytes, number, kind)


class FrameParser:
    """Cuts a byte stream into frames. It buffers at most one incomplete frame."""

    def __init__(self) -> None:
        self._rest = bytearray()
        self._wanted_bytes = 0
        """The size that `_rest` must reach before parsing can make progress."""

    def feed(self, data: bytes) -> list[Frame]:
        """Return the frames that these bytes complete. Raise PeerError as soon as a head announces too long a body."""
        if self._rest:
            self._rest += data
            if len(self._rest) < self._wanted_bytes:
                return []
            data = bytes(self._rest)
        frames, start, self._wanted_bytes = list[Frame](), 0, _HEAD.size
        while len(data) - start >= _HEAD.size:
            size_bytes, number, kind = _HEAD.unpack_from(data, start)
            if size_bytes > bounds.FRAME_BYTES_MAX:
                raise PeerError(f"it announces a frame of {size_bytes} bytes; {bounds.FRAME_BYTES_MAX} are allowed")
            end = start + _HEAD.size + size_bytes
            if end > len(data):
                self._wanted_bytes = end - start
                break
            frames.append(Frame(number, kind, data[start + _HEAD.size : end]))
            start = end
        self._rest[:] = data[start:]
        return frames


class FrameWriter:
    """Sends the frames of one iteration of the event loop in one write, and so in as few TLS records as possible."""

    def __init__(self, transport: asyncio.WriteTransport) -> None:
        self._transport = transport
        self._loop = asyncio.get_running_loop()
        self._pieces: list[bytes] = []

    def send(self, number: int, kind: int, body: bytes) -> None:
        if not self._pieces:
            self._loop.call_soon(self._flush)
        self._pieces += (encode_head(number, kind, len(body)), body)

    def _flush(self) -> None:
        pieces, self._pieces = self._pieces, []
        if not self._transport.is_closing():
            self._transport.write(b"".join(pieces))
