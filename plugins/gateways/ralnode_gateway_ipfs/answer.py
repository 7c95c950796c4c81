"""The IPFS gateway's response type, `Answer`, and the code that sends it over ASGI.

Handlers return an `Answer`, and `app.py` passes it to `send_answer`. That adds the CORS headers, streams the body with
a timeout, and stops when the client disconnects. The module also has helpers for common headers.
"""

from __future__ import annotations

import asyncio
import base64
import hashlib
from collections.abc import AsyncGenerator, Mapping
from dataclasses import dataclass, field
from typing import Final
from urllib.parse import quote

from starlette.types import Receive, Send

from ralnode.serving.http_refusals import log_refusal

SEND_SECONDS_MAX: Final = 60.0
"""A client that reads nothing for this long is disconnected."""
PIECES_IN_A_ROW: Final = 16
"""After this many pieces the sender yields to the event loop, so that other tasks run and a disconnect is noticed."""
HEADER_CHARS_MAX: Final = 400
"""The longest value of a header that echoes the request. Kubo reads only 2 KiB of headers in all."""
_COMMON_HEADERS: Final[Mapping[str, str]] = {
    "access-control-allow-origin": "*",
    "access-control-allow-methods": "GET, HEAD, OPTIONS",
    "access-control-allow-headers": "Content-Type, Range, User-Agent, X-Requested-With",
    "access-control-expose-headers": "Content-Length, Content-Range, X-Chunked-Output, X-Ipfs-Path, X-Ipfs-Roots, "
    "X-Stream-Output",
    "x-content-type-options": "nosniff",
}

Body = AsyncGenerator[bytes]


@dataclass(frozen=True, slots=True)
class Answer:
    """An HTTP response whose body is either complete or generated piece by piece."""

    status: int
    headers: Mapping[str, str] = field(default_factory=dict)
    body: bytes | Body = b""


class CutShortError(Exception):
    """The body could not be completed. The connection is closed without ending the body, so that the client notices."""


def refusal(status: int, reason: str, headers: Mapping[str, str] | None = None) -> Answer:
    """Log a refusal, and return it as one line of plain text. The reason may echo the request only because it is
    sent as text/plain.
    """
    log_refusal(status, reason)
    found = {"content-type": "text/plain; charset=utf-8", "cache-control": "no-store", **(headers or {})}
    if status in (429, 503):
        found.setdefault("retry-after", "2")
    return Answer(status, found, (reason + "\n").encode("utf-8", "replace"))


async def not_modified(answer: Answer) -> Answer:
    """Turn a response into a 304, and close its body."""
    if not isinstance(answer.body, bytes):
        await answer.body.aclose()
    return Answer(304, {name: value for name, value in answer.headers.items() if name != "content-length"})


async def begin(headers: Mapping[str, str], body: Body, status: int = 200) -> Answer:
    """Return a streaming response after generating its first piece, so that an early error is raised while a status can
    still report it.
    """
    first = await anext(body, b"")

    async def chained() -> Body:
        try:
            yield first
            async for piece in body:
                yield piece
        finally:
            await body.aclose()

    return Answer(status, headers, chained())


async def send_answer(answer: Answer, receive: Receive, send: Send, *, is_head: bool) -> None:
    """Send a response, and return early if the client disconnects. Raises CutShortError if the client stalls; errors of
    the body's generator pass through.
    """
    start = {"type": "http.response.start", "status": answer.status, "headers": _encode(answer)}
    if isinstance(answer.body, bytes):
        await send(start)
        await _send_piece(send, b"" if is_head else answer.body, more=False)
        return
    disconnect = asyncio.ensure_future(_disconnected(receive))
    try:
        await send(start)
        if not is_head:
            count = 0
            async for piece in answer.body:
                if count % PIECES_IN_A_ROW == 0:
                    await asyncio.sleep(0)
                if disconnect.done():
                    return
                await _send_piece(send, piece, more=True)
                count += 1
        await _send_piece(send, b"", more=False)
    finally:
        disconnect.cancel()
        await answer.body.aclose()


async def _send_piece(send: Send, piece: bytes, *, more: bool) -> None:
    try:
        async with asyncio.timeout(SEND_SECONDS_MAX):
            await send({"type": "http.response.body", "body": piece, "more_body": more})
    except TimeoutError:
        raise CutShortError(f"the client took nothing for {SEND_SECONDS_MAX:.0f} s") from None


async def _disconnected(receive: Receive) -> None:
    while (await receive())["type"] != "http.disconnect":
        pass


def _encode(answer: Answer) -> list[tuple[bytes, bytes]]:
    headers = {**_COMMON_HEADERS, **answer.headers}
    if isinstance(answer.body, bytes) and answer.status != 304:
        headers.setdefault("content-length", str(len(answer.body)))
    return [(name.encode("ascii"), value.encode("ascii", "replace")) for name, value in headers.items()]


def disposition(kind: str, name: str) -> str:
    """Return a Content-Disposition header (RFC 6266) of the kind `attachment` or `inline`. The name is given in ASCII
    and UTF-8, and cannot break out of the header.
    """
    safe = "".join(c for c in name if c.isprintable())[:120]
    plain = "".join(c if c.isascii() and c not in '"\\%' else "_" for c in safe)
    return f"{kind}; filename=\"{plain}\"; filename*=UTF-8''{quote(safe.encode('utf-8', 'replace'), safe='')[:360]}"


def style_only_policy(style: str) -> str:
    """Return a Content-Security-Policy that allows nothing but this one `<style>` element."""
    digest = base64.b64encode(hashlib.sha256(style.encode()).digest()).decode("ascii")
    return (
        f"default-src 'none'; style-src 'sha256-{digest}'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
    )
