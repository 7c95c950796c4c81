"""`Sender` writes the responses of one server `Connection` with back-pressure. It buffers a bounded amount, and gives
up on a peer that reads nothing for too long.
"""

from __future__ import annotations

import asyncio
import select
from typing import Final

from ralnode_transport_http import bounds
from ralnode_transport_http.messages import Pieces

_TINY_PIECE_BYTES: Final = 4096
"""The mean size below which pieces are joined. Each piece takes a TLS record, which then costs more than a copy."""
_HELD_BYTES_MAX: Final = 64 * 1024
_HUNG_UP: Final[int] = getattr(select, "POLLRDHUP", 0)


class Sender:
    """The writing half of a connection. The protocol calls `pause` when the transport's buffer is full, `resume` when
    it has room, and `on_lost` when the connection is gone.
    """

    def __init__(self, transport: asyncio.Transport, stall_seconds: float) -> None:
        transport.set_write_buffer_limits(high=bounds.WRITE_BUFFER_BYTES)
        self._transport = transport
        self._stall_seconds = stall_seconds
        self._has_room = asyncio.Event()
        self._has_room.set()
        self._is_lost = False
        self._held = bytearray()
        # After a peer's FIN, the TLS layer silently drops writes until its own buffer is sent, which may be never. So
        # poll for the hang-up.
        self._hang_up = select.poll()
        if _HUNG_UP and (connected := transport.get_extra_info("socket")) is not None and connected.fileno() >= 0:
            self._hang_up.register(connected.fileno(), _HUNG_UP)

    def pause(self) -> None:
        self._has_room.clear()

    def resume(self) -> None:
        self._has_room.set()

    def on_lost(self) -> None:
        self._is_lost = True
        self._has_room.set()

    async def send(self, pieces: Pieces) -> None:
        """Send bytes. Raise ConnectionError if the peer is gone, and TimeoutError if it has read nothing for too long.

        Small pieces are held until the caller yields to the event loop or calls `flush`, so that a short response is
        one packet.
        """
        if self._is_lost or self._transport.is_closing():
            raise ConnectionAbortedError("the peer is gone")
        if self._has_room.is_set() and len(self._held) + sum(map(len, pieces)) <= _HELD_BYTES_MAX:
            if not self._held:
                asyncio.get_running_loop().call_soon(self.flush)
            self._held += b"".join(pieces)
            return
        if self._hang_up.poll(0):
            raise ConnectionAbortedError("the peer has hung up")
        self.flush()
        are_tiny = sum(map(len, pieces)) < _TINY_PIECE_BYTES * len(pieces)
        self._transport.writelines([b"".join(pieces)] if are_tiny else pieces)
        if self._has_room.is_set():
            # A fast reader must not block the loop for others, or keep this side from noticing that it has disconnected.
            await asyncio.sleep(0)
            return
        async with asyncio.timeout(self._stall_seconds):
            await self._has_room.wait()

    def flush(self) -> None:
        held, self._held = self._held, bytearray()
        if held and not self._transport.is_closing():
            self._transport.write(held)

    async def send_chunk(self, pieces: Pieces) -> None:
        """Send one chunk of a chunked body (RFC 9112 section 7.1)."""
        size_bytes = sum(map(len, pieces))
        if size_bytes:  # an empty chunk would end the body
            await self.send([b"%x\r\n" % size_bytes, *pieces, b"\r\n"])
