"""A replacement for `loop.sock_accept` that is safe to cancel, for listeners that run their own accept loop."""

from __future__ import annotations

import asyncio
import socket
from contextlib import suppress
from typing import Any


async def accept(listener: socket.socket) -> tuple[socket.socket, Any]:
    """Wait for a connection at a non-blocking listener; return it with the client's address. Raises OSError.

    `loop.sock_accept` leaves a connection unclosed when it is cancelled just as that one arrives.
    """
    loop = asyncio.get_running_loop()
    while True:
        readable = asyncio.Event()
        loop.add_reader(listener, readable.set)
        try:
            await readable.wait()
        finally:
            loop.remove_reader(listener)
        with suppress(BlockingIOError):
            connection, address = listener.accept()
            connection.setblocking(False)
            return connection, address
