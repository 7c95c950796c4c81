"""What every operation is given, and the answers that they give."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass

from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from ralnode.api import ProgramKey
from ralnode_gateway_s3 import xml
from ralnode_gateway_s3.body import SignedBody
from ralnode_gateway_s3.errors import S3Error
from ralnode_gateway_s3.request import S3Request


@dataclass(frozen=True, slots=True)
class Call:
    asked: S3Request
    program: ProgramKey
    body: SignedBody
    keys: Callable[[], Mapping[str, ProgramKey]]
    """Those that are valid now."""

    def check_key(self) -> None:
        """Again, when the content has come: that can take hours. Raises S3Error."""
        if self.keys().get(self.program.name) != self.program:
            raise S3Error("InvalidAccessKeyId", f"The key {self.program.name} is no longer valid. Nothing was changed")

    def path(self, *, writes: bool = False) -> str:
        """Of the bucket or file in the tree, if this program may read or change it. Raises S3Error."""
        return self.allowed(self.asked.path, writes=writes)

    def allowed(self, path: str, *, writes: bool = False) -> str:
        if not self.program.allows(path, writes=writes):
            raise S3Error(
                "AccessDenied", f"The key {self.program.name} may not {'change' if writes else 'read'} {path}"
            )
        return path


class Streamed(Response):
    """The first piece is there before anything is sent: so a file that cannot be read is an error, and not half an answer."""

    def __init__(
        self, status: int, headers: Mapping[str, str], first: bytes, rest: AsyncGenerator[bytes, None]
    ) -> None:
        super().__init__(None, status, headers)
        self._first = first
        self._rest = rest

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        gone = asyncio.ensure_future(_disconnected(receive))
        try:
            async with aclosing(self._rest) as rest:
                await send({"type": "http.response.start", "status": self.status_code, "headers": self.raw_headers})
                await send({"type": "http.response.body", "body": self._first, "more_body": True})
                async for piece in rest:
                    if gone.done():
                        return
                    await send({"type": "http.response.body", "body": piece, "more_body": True})
                await send({"type": "http.response.body", "body": b""})
        finally:
            gone.cancel()


async def _disconnected(receive: Receive) -> None:
    while (await receive())["type"] != "http.disconnect":
        pass


def answer(name: str, content: str | int | Sequence[xml.Node], status: int = 200) -> Response:
    return Response(xml.write(name, content), status, media_type="application/xml")


def refuse(error: S3Error, resource: str) -> Response:
    request = secrets.token_hex(8).upper()
    about = [("Code", error.code), ("Message", str(error)), ("Resource", resource), ("RequestId", request)]
    found = answer("Error", about, error.status)
    found.headers.update({**error.headers, "x-amz-request-id": request})
    return found
