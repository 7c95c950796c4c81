"""Parses multipart/form-data (RFC 7578) part by part, for uploads from the page's plain form. Memory stays bounded for
files of any size. It does no IO of its own.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import dataclass
from email import message_from_string
from email.message import Message
from typing import Final

from ralnode.api import UsageError

_HEAD_BYTES_MAX: Final = 8 * 1024
_BOUNDARY_BYTES_MAX: Final = 200
_FIELD_BYTES_MAX: Final = 4 * 1024


@dataclass(frozen=True, slots=True)
class Part:
    """The header of one part. `filename` is None for a field that is not a file."""

    name: str
    filename: str | None


class MultipartReader:
    """A streaming reader of one form. Call `next_part`, and then `read` or `text`, until `next_part` returns None.
    Every method raises UsageError if the form is malformed or cut off.
    """

    def __init__(self, pieces: AsyncIterator[bytes], boundary: bytes) -> None:
        self._pieces = pieces
        self._delimiter = b"\r\n--" + boundary
        self._buffer = bytearray(b"\r\n")  # so that the first delimiter is like all others
        self._taken = -2
        self._in_part = True  # what stands before the first delimiter is skipped like a part

    def rest_of(self, body_bytes: int) -> int:
        """Return the length of the current part's content, assuming that it is the last part of a body of
        `body_bytes`.
        """
        return body_bytes - self._taken - len(self._delimiter) - len(b"--\r\n")

    async def next_part(self) -> Part | None:
        """Skip what is left of the current part, and return the next part's header, or None at the end of the form."""
        async for _piece in self.read():
            pass
        while len(self._buffer) < 2:
            await self._more()
        if self._buffer.startswith(b"--"):
            async for _piece in self._pieces:  # the form counts only once its whole request has arrived
                pass
            return None
        while (end := self._buffer.find(b"\r\n\r\n")) < 0:
            if len(self._buffer) > _HEAD_BYTES_MAX:
                raise UsageError("malformed form: the head of a part is too long. Nothing was stored")
            await self._more()
        head = self._take(end + 4)
        self._in_part = True
        return _part(head)

    async def read(self) -> AsyncIterator[bytes]:
        """Yield the content of the current part that has not been read yet."""
        while self._in_part:
            at = self._buffer.find(self._delimiter)
            if at >= 0:
                content = self._take(at)
                self._take(len(self._delimiter))
                self._in_part = False
                if content:
                    yield content
                return
            sure = len(self._buffer) - len(self._delimiter)
            if sure > 0:
                yield self._take(sure)
            await self._more()

    async def text(self) -> str:
        """Return the current part as text, for a field that is not a file."""
        content = bytearray()
        async for piece in self.read():
            content += piece
            if len(content) > _FIELD_BYTES_MAX:
                raise UsageError("malformed form: a field is too long. Nothing was stored")
        return content.decode("utf-8", "replace")

    async def _more(self) -> None:
        piece = await anext(self._pieces, None)
        if piece is None:
            raise UsageError("the upload was incomplete. Nothing was added")
        self._buffer += piece

    def _take(self, count: int) -> bytes:
        taken = bytes(self._buffer[:count])
        del self._buffer[:count]
        self._taken += count
        return taken


def boundary_of(content_type: str) -> bytes:
    """Return the boundary that a Content-Type header names. Raise UsageError if the type is not multipart/form-data
    with a valid boundary.
    """
    message = Message()
    message["content-type"] = content_type
    boundary = message.get_param("boundary")
    if message.get_content_type() != "multipart/form-data" or not isinstance(boundary, str) or not boundary:
        raise UsageError("send the files as multipart/form-data. Nothing was stored")
    raw = boundary.encode("utf-8", "replace")
    if len(raw) > _BOUNDARY_BYTES_MAX:
        raise UsageError("malformed form: its boundary is too long. Nothing was stored")
    return raw


def _part(head: bytes) -> Part:
    """Parse a part's header. Browsers write names in UTF-8 and percent-encode a quotation mark, as the HTML standard
    says.
    """
    message = message_from_string(head.decode("utf-8", "replace").lstrip())
    name, filename = (message.get_param(key, header="content-disposition") for key in ("name", "filename"))
    if not isinstance(name, str):
        raise UsageError("malformed form: a part has no name. Nothing was stored")
    return Part(name, filename.replace("%22", '"') if isinstance(filename, str) else None)
