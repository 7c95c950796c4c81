"""The decoder of `aws-chunked` bodies, which `body.py` uses. It does no IO.

Such a body is a series of chunks, each with a size and perhaps a signature. Trailing headers may follow the last chunk.
See https://docs.aws.amazon.com/AmazonS3/latest/API/sigv4-streaming.html
"""

from __future__ import annotations

import hashlib
from typing import Final

from ralnode_gateway_s3.errors import S3Error
from ralnode_gateway_s3.signature import Signer

FORMATS: Final = {
    "STREAMING-UNSIGNED-PAYLOAD-TRAILER": False,
    "STREAMING-AWS4-HMAC-SHA256-PAYLOAD": True,
    "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER": True,
}
"""The values of `x-amz-content-sha256` that mean a chunked body, and whether the chunks are signed. `Content-Encoding`
cannot be used for this, because minio-go omits it.
"""
_LINE_BYTES_MAX: Final = 1024
_TRAILER_BYTES_MAX: Final = 8 * 1024


class ChunkDecoder:
    """The incremental decoder of one body. Call `feed` with all its bytes, then `finish`."""

    def __init__(self, signer: Signer | None) -> None:
        """Start decoding. `signer` verifies the chunks, and is None if they are unsigned."""
        self._signer = signer
        self._buffer = b""
        """An incomplete line, or the trailer so far."""
        self._left = 0
        """The bytes of the current chunk that are still to come."""
        self._is_behind_piece = False
        """Whether the next line must be the empty line that ends a chunk."""
        self._is_last = False
        self._signature = ""
        self._hash = hashlib.sha256()

    def feed(self, data: bytes) -> list[bytes]:
        """Consume bytes of the body and return the content in them. Raises S3Error for bad framing or a wrong chunk
        signature.
        """
        found = []
        while data:
            if self._left:
                piece, data = (data, b"") if len(data) <= self._left else (data[: self._left], data[self._left :])
                self._take(piece)
                found.append(piece)
                continue
            self._buffer += data
            if self._is_last:
                if len(self._buffer) > _TRAILER_BYTES_MAX:
                    raise _malformed()
                break
            line, end, data = self._buffer.partition(b"\r\n")
            if not end:
                if len(self._buffer) > _LINE_BYTES_MAX:
                    raise _malformed()
                break
            self._buffer = b""
            if self._is_behind_piece:
                if line:
                    raise _malformed()
                self._is_behind_piece = False
            else:
                self._begin(line)
        return found

    def finish(self) -> dict[str, str]:
        """Return the trailing headers. Raises S3Error if the last chunk is missing or the trailer's signature is
        wrong.
        """
        if not self._is_last:
            raise S3Error("IncompleteBody", "The content ended before its last piece. Nothing was changed")
        lines = [line.strip() for line in self._buffer.split(b"\n") if line.strip()]
        signed = b"".join(line + b"\n" for line in lines if not line.startswith(b"x-amz-trailer-signature:"))
        found = {
            name.strip().lower(): value.strip()
            for name, _, value in (line.decode("latin-1").partition(":") for line in lines)
        }
        signature = found.pop("x-amz-trailer-signature", "")
        if self._signer and found and not self._signer.is_trailer(signature, signed):
            raise _bad_signature()
        return found

    def _begin(self, line: bytes) -> None:
        size, _, extension = line.partition(b";")
        try:
            if not size.isalnum() or len(size) > 12:
                raise ValueError
            self._left = int(size, 16)
        except ValueError:
            raise _malformed() from None
        self._signature = extension.removeprefix(b"chunk-signature=").decode("latin-1")
        self._hash = hashlib.sha256()
        self._is_behind_piece = True
        if not self._left:
            self._is_last = True
            self._check()

    def _take(self, piece: bytes) -> None:
        self._left -= len(piece)
        if self._signer:
            self._hash.update(piece)
        if not self._left:
            self._check()

    def _check(self) -> None:
        if self._signer and not self._signer.is_next_chunk(self._signature, self._hash.hexdigest()):
            raise _bad_signature()


def _malformed() -> S3Error:
    return S3Error("IncompleteBody", "The content is not in the format that its headers say. Nothing was changed")


def _bad_signature() -> S3Error:
    return S3Error("SignatureDoesNotMatch", "A piece of the content has a wrong signature. Nothing was changed")
