"""The content of a request, in whichever of S3's formats it comes, checked while it is read."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import AsyncIterator, Mapping
from typing import Final

from ralnode.api.httpbody import Body
from ralnode_gateway_s3.checksums import Checksums, check_md5
from ralnode_gateway_s3.chunks import FORMATS, ChunkDecoder
from ralnode_gateway_s3.errors import S3Error
from ralnode_gateway_s3.signature import UNSIGNED, Signer

_INLINE_BYTES: Final = 32 * 1024
"""More is hashed in a thread, which costs the event loop less from there on."""


class SignedBody:
    """`pieces` once; then `checksums`."""

    def __init__(self, sent: Body, headers: Mapping[str, str], signer: Signer) -> None:
        """Raises S3Error."""
        self.checksums: dict[str, str] = {}
        """Headers for the answer, of what was sent and is right."""
        self._sent = sent
        kind = headers.get("x-amz-content-sha256", UNSIGNED)
        if kind.startswith("STREAMING-") and kind not in FORMATS:
            raise S3Error("NotImplemented", f"Content in the format {kind} is not supported")
        if kind not in FORMATS and kind not in ("", UNSIGNED) and len(kind) != 64:
            raise S3Error("InvalidArgument", f"x-amz-content-sha256 must be a SHA-256 in hex, or {UNSIGNED}")
        self._headers = headers
        self._decoder = ChunkDecoder(signer if FORMATS[kind] else None) if kind in FORMATS else None
        self.size_bytes = _length(headers.get("x-amz-decoded-content-length" if self._decoder else "content-length"))
        """None: the client did not say."""
        if self.size_bytes is None and "transfer-encoding" not in headers:
            self.size_bytes = 0
        self._sums = Checksums(headers)

    def include(self, algorithm: str) -> None:
        """Have this one among `checksums`, even if the client sends none."""
        self._sums.include(algorithm)

    async def pieces(self) -> AsyncIterator[bytes]:
        """Raises S3Error at the end, too: until then the content must not have a name."""
        count = 0
        async for data in self._sent.pieces():
            is_small = len(data) < _INLINE_BYTES or (self._decoder is None and self._sums.is_free)
            for piece in self._decode(data) if is_small else await asyncio.to_thread(self._decode, data):
                count += len(piece)
                if self.size_bytes is not None and count > self.size_bytes:
                    raise S3Error("IncompleteBody", "There is more content than the headers say. Nothing was changed")
                yield piece
        if self.size_bytes is not None and count != self.size_bytes:
            raise S3Error("IncompleteBody", f"Only {count} of {self.size_bytes} bytes have come. Nothing was changed")
        self.checksums = self._sums.finish(self._decoder.finish() if self._decoder else {})

    async def read(self, bytes_max: int) -> bytes:
        """All of a small one, such as XML."""
        found = bytearray()
        async for piece in self.pieces():
            found += piece
            if len(found) > bytes_max:
                raise S3Error("EntityTooLarge", f"This request may have {bytes_max} bytes of content at most")
        check_md5(self._headers, hashlib.md5(found, usedforsecurity=False).hexdigest())
        return bytes(found)

    def _decode(self, data: bytes) -> list[bytes]:
        found = self._decoder.feed(data) if self._decoder else [data] if data else []
        for piece in found:
            self._sums.update(piece)
        return found


def _length(text: str | None) -> int | None:
    if text is None:
        return None
    if not (text.isascii() and text.isdigit() and len(text) < 20):
        raise S3Error("InvalidArgument", "The length of the content is no number")
    return int(text)
