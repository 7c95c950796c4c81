"""Speaks as much HTTP/1.1 as the control socket needs: one request and its response on each connection.

client.py uses this instead of `http.client`, whose import loads `ssl` and `email` and takes a sixth of a short
command's time. Every failure is an OSError.
"""

from __future__ import annotations

import socket
from io import BufferedIOBase
from pathlib import Path
from typing import Final

_LINE_BYTES_MAX: Final = 64 * 1024
_HEADERS_MAX: Final = 100
"""This and the length of a line are the limits of `http.client`. A node sends three short headers."""
_PIECE_BYTES: Final = 1 << 20
"""The most bytes that one read returns."""


class Response:
    """A response whose head has been read from `stream`. Raises OSError if it is malformed or breaks off."""

    def __init__(self, stream: BufferedIOBase) -> None:
        self._stream = stream
        version, _, rest = self._line().partition(" ")
        if not version.startswith("HTTP/1."):
            raise ConnectionError("its answer is not HTTP")
        self.status = _number(rest.partition(" ")[0], 10)
        headers = self._headers()
        self.media_type = headers.get("content-type", "").partition(";")[0]
        self._has_chunks = headers.get("transfer-encoding") == "chunked"
        """Whether further chunks are to come."""
        self._left_bytes = 0 if self._has_chunks else _number(headers.get("content-length", ""), 10)
        """The unread bytes of the current chunk, or of a body without chunks."""
        self._is_first_chunk = True

    def read_some(self) -> bytes:
        """Return the next bytes of the body as soon as there are any, or no bytes at its proper end."""
        if not self._left_bytes and self._has_chunks:
            if not self._is_first_chunk and self._line():
                raise ConnectionError("a chunk of its answer is too long")
            self._left_bytes = _number(self._line(), 16)
            self._has_chunks, self._is_first_chunk = self._left_bytes > 0, False
        if not self._left_bytes:
            return b""
        data = self._stream.read1(min(self._left_bytes, _PIECE_BYTES))
        if not data:
            raise ConnectionError("its answer broke off")
        self._left_bytes -= len(data)
        return data

    def read(self) -> bytes:
        """Return the rest of the body."""
        return b"".join(iter(self.read_some, b""))

    def _headers(self) -> dict[str, str]:
        headers: dict[str, str] = {}
        for _ in range(_HEADERS_MAX):
            if not (line := self._line()):
                return headers
            name, _colon, value = line.lower().partition(":")
            headers[name] = value.strip()
        raise ConnectionError("its answer has too many headers")

    def _line(self) -> str:
        line = self._stream.readline(_LINE_BYTES_MAX)
        if not line.endswith(b"\n"):
            raise ConnectionError("its answer broke off" if len(line) < _LINE_BYTES_MAX else "its answer is not HTTP")
        return line.decode("latin-1").strip()


def _number(text: str, base: int) -> int:
    try:
        if (number := int(text, base)) >= 0:
            return number
    except ValueError:
        pass
    raise ConnectionError("its answer is not HTTP")


class Connection:
    """A connection to the Unix socket at `path`, which the caller must close. Raises OSError if nothing listens."""

    def __init__(self, path: Path, timeout_seconds: float | None) -> None:
        self.path = path
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self._stream = self.socket.makefile("rb")
        try:
            self.socket.settimeout(timeout_seconds)
            self.socket.connect(str(path))
        except OSError:
            self.close()
            raise

    def send(self, method: str, target: str, body: bytes | None = b"") -> None:
        """Send a request. If `body` is None, the caller then writes the body to `socket` in chunks. Raise ValueError if
        `target` is not percent-encoded.
        """
        if not (target.isascii() and target.isprintable()) or " " in target:
            raise ValueError(f"{target!r} is not percent-encoded")
        framing = "Transfer-Encoding: chunked" if body is None else f"Content-Length: {len(body)}"
        head = f"{method} {target} HTTP/1.1\r\nHost: localhost\r\n{framing}\r\n\r\n"
        self.socket.sendall(head.encode("ascii") + (body or b""))

    def receive(self) -> Response:
        """Wait for the head of the response."""
        return Response(self._stream)

    def close(self) -> None:
        self._stream.close()
        self.socket.close()
