"""Reads or discards the body of a request to an ASGI app, for gateways and pages that accept uploads.

Every wait has a time limit, and a body that the client broke off is never taken for complete. `ralnode.api` does not
import this module, so that only its users pay for loading it.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncIterator
from contextlib import suppress
from http import HTTPStatus
from typing import Final

from starlette.datastructures import Headers
from starlette.responses import Response
from starlette.types import Message, Receive, Scope, Send

PIECE_SECONDS_MAX: Final = 60.0
"""A client that sends nothing for this long counts as gone."""
DISCARDED_BYTES_MAX: Final = 64 * 1024 * 1024
"""The most bytes of an unwanted body to read, which is more than backup programs send at a time. Beyond it the
connection is closed, and some clients then miss the response.
"""
DISCARDING_SECONDS_MAX: Final = 10.0
"""The time limit for discarding a body, so that a client without a key cannot hold a connection by sending slowly."""
_REFUSED_SECONDS_MAX: Final = 300.0
"""The time limit for discarding the rest of an upload that ran out of space. It is long because a client that is cut
off sees no reason, and sends everything again.
"""


class BrokenOffError(Exception):
    """The client has gone before it had sent everything."""


class Body:
    """The body of one request. Consume it once, with `pieces`, `whole` or `discard`."""

    def __init__(self, receive: Receive, headers: Headers) -> None:
        self._receive = receive
        self._waits_for_us = "expect" in headers
        self._has_begun = False
        length = headers.get("content-length", "")
        self.size_bytes = int(length) if length.isascii() and length.isdigit() else None
        """The `Content-Length`, or None if the client gave none."""
        self.is_read = not self.size_bytes and "transfer-encoding" not in headers

    async def pieces(self) -> AsyncIterator[bytes]:
        """Yield the body's bytes as they arrive. Raises BrokenOffError."""
        while not self.is_read:
            self._waits_for_us, self._has_begun = False, True
            try:
                async with asyncio.timeout(PIECE_SECONDS_MAX):
                    message = await self._receive()
            except TimeoutError:
                raise BrokenOffError(f"the client sent nothing for {PIECE_SECONDS_MAX:.0f} s") from None
            if message["type"] != "http.request":
                raise BrokenOffError("the client has gone in the middle of an upload")
            self.is_read = not message.get("more_body", False)
            if piece := message.get("body", b""):
                yield piece

    async def whole(self, bytes_max: int) -> bytes | None:
        """Return the whole body, or None if it exceeds `bytes_max`. Raises BrokenOffError."""
        data = bytearray()
        async for piece in self.pieces():
            data += piece
            if len(data) > bytes_max:
                return None
        return bytes(data)

    async def discard(self) -> bool:
        """Drop the rest of the body within the limits, and return whether its end was reached. Raises BrokenOffError.

        After False the response must say `connection: close`, or the server would take the rest for the next request.
        """
        if not self.is_read and not self._waits_for_us and (self.size_bytes or 0) <= DISCARDED_BYTES_MAX:
            await self._drop_rest()
        return self.is_read

    async def answer(self, response: Response, scope: Scope, send: Send) -> None:
        """Discard what is left of the body, and send the response. Raises BrokenOffError.

        A client that waits for `100 Continue` may tire of it and send anyway. Closing at once would fail its sending, and
        hide the answer. So the connection stays until that client has closed it, or has sent everything.
        """
        if self._has_begun and response.status_code == HTTPStatus.INSUFFICIENT_STORAGE:
            await self._drop_rest(math.inf, _REFUSED_SECONDS_MAX)
        if not await self.discard():
            response.headers["connection"] = "close"
        if self.is_read or not self._waits_for_us or "content-length" not in response.headers:
            await response(scope, self._receive, send)
            return

        async def send_unended(message: Message) -> None:
            await send({**message, "more_body": True} if message["type"] == "http.response.body" else message)

        await response(scope, self._receive, send_unended)
        with suppress(BrokenOffError):
            await self._drop_rest()
        await send({"type": "http.response.body"})

    async def _drop_rest(self, bytes_max: float = 0, seconds_max: float = 0) -> None:
        left = bytes_max or DISCARDED_BYTES_MAX
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds_max or DISCARDING_SECONDS_MAX):
                async for piece in self.pieces():
                    left -= len(piece)
                    if left < 0:
                        break
