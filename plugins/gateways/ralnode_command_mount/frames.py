"""The frames on the socket between a mount and its node. messages.py defines what they say.

A frame is a header of three little-endian 32-bit numbers, a JSON value, and binary data. The numbers are the request's
number, and the lengths of the JSON and the data. An answer repeats its request's number, so answers may come in any
order.
"""

from __future__ import annotations

import asyncio
import json
import socket
import struct
from collections.abc import Sequence
from typing import Any, Final, NamedTuple, TypeAlias, cast

from ralnode.api import PeerError
from ralnode_command_mount.messages import LEAF_BYTES, STAGED_LEAVES_MAX

Data: TypeAlias = bytes | bytearray | memoryview
_HEADER: Final = struct.Struct("<III")
_JSON_BYTES_MAX: Final = 64 << 20
"""The longest JSON value. A commit takes about 120 bytes for each leaf that was written since the last one."""
_DATA_BYTES_MAX: Final = STAGED_LEAVES_MAX * LEAF_BYTES
_SEND_BUFFER_BYTES: Final = 2 * LEAF_BYTES
"""The socket buffer to ask for. The usual one makes both ends wake five times for each leaf. The kernel may grant less."""


class Frame(NamedTuple):
    number: int
    value: Any
    data: memoryview


def encode_frame(number: int, value: Any, data: Sequence[Data] = ()) -> list[Data]:
    """Return the buffers of a frame. The data is not copied."""
    text = json.dumps(value, separators=(",", ":")).encode()
    return [_HEADER.pack(number, len(text), sum(map(len, data))) + text, *data]


class FrameParser:
    """Parses frames from bytes that the caller receives directly into `buffer`, so that no content is copied."""

    def __init__(self) -> None:
        self._header: tuple[int, int] | None = None
        """The number and the JSON length of the frame whose body is being received."""
        self.spare: memoryview | None = None
        """A used buffer for the next frame of about its size. The kernel would have to map and zero a new one."""
        self._expect(_HEADER.size)

    def _expect(self, size_bytes: int) -> None:
        if self.spare is not None and size_bytes <= len(self.spare) < 2 * size_bytes:
            self._whole, self.spare = self.spare[:size_bytes], None
        else:
            self._whole = memoryview(bytearray(size_bytes))
        self.buffer = self._whole

    def advance(self, count: int) -> Frame | None:
        """Note that `count` bytes were written to `buffer`, and return a frame if it is complete. Raise PeerError for a
        malformed one.
        """
        self.buffer = self.buffer[count:]
        if len(self.buffer):
            return None
        if self._header is None:
            number, json_bytes, data_bytes = _HEADER.unpack(self._whole)
            if not 0 < json_bytes <= _JSON_BYTES_MAX or data_bytes > _DATA_BYTES_MAX:
                raise PeerError(f"a frame announces {json_bytes:,} bytes of JSON and {data_bytes:,} bytes of data")
            self._header = number, json_bytes
            self._expect(json_bytes + data_bytes)
            return None
        (number, json_bytes), body, self._header = self._header, self._whole, None
        self._expect(_HEADER.size)
        try:
            return Frame(number, json.loads(bytes(body[:json_bytes])), body[json_bytes:])
        except (ValueError, RecursionError) as error:
            raise PeerError(f"a frame has no valid JSON: {error}") from None


class FrameProtocol(asyncio.BufferedProtocol):
    """The base class of both ends of a connection. It closes the connection at the first malformed frame."""

    transport: asyncio.Transport

    def __init__(self) -> None:
        self._parser = FrameParser()

    def frame_received(self, frame: Frame) -> None:
        """Handle a frame. Raise PeerError to end the connection."""
        raise NotImplementedError

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)
        if (own := transport.get_extra_info("socket")) is not None:
            own.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _SEND_BUFFER_BYTES)

    def recycle(self, frame: Frame) -> None:
        """Let a later frame overwrite this one's data, which nothing may use any more."""
        self._parser.spare = memoryview(frame.data.obj)

    def get_buffer(self, _sizehint: int) -> memoryview:
        return self._parser.buffer

    def buffer_updated(self, nbytes: int) -> None:
        try:
            if (frame := self._parser.advance(nbytes)) is not None:
                self.frame_received(frame)
        except PeerError:
            self.transport.abort()

    def send(self, number: int, value: Any, data: Sequence[Data] = ()) -> None:
        """Send a frame, unless the connection is closing. The data must not change until it is answered."""
        if not self.transport.is_closing():
            self.transport.writelines(encode_frame(number, value, data))
