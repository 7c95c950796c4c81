"""Keeps the uvicorn helpers that gateway and page plugins of the first release import from here: a server without
signal handlers, and a protocol that limits a request's head. New plugins use `ralnode.api.serve` instead.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Iterator

import uvicorn

from ralnode.api.serve import HEAD_BYTES_MAX, HEAD_SECONDS_MAX, _HeadLimitedProtocol

__all__ = ["HEAD_BYTES_MAX", "HEAD_SECONDS_MAX", "BoundedBodyProtocol", "BoundedProtocol", "QuietServer"]


class QuietServer(uvicorn.Server):
    """A uvicorn server that leaves signals to the node, and sets `listening` once it accepts connections."""

    def __init__(self, config: uvicorn.Config) -> None:
        super().__init__(config)
        self.listening = asyncio.Event()

    async def startup(self, sockets: list[socket.socket] | None = None) -> None:
        await super().startup(sockets)
        self.listening.set()

    @contextlib.contextmanager
    def capture_signals(self) -> Iterator[None]:
        """Install no signal handlers. The node owns the signals, and uvicorn would raise them again."""
        yield


class BoundedProtocol(_HeadLimitedProtocol):
    """An HTTP protocol that limits only the time and size of a request's head. Unlike its namesake in
    `ralnode.api.serve`, it has no write timeout and no limit on a client's connections.
    """


class BoundedBodyProtocol(BoundedProtocol):
    """A `BoundedProtocol` for listeners whose requests have bodies."""

    takes_bodies = True
