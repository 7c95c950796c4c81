"""The verification of the checksums that a WebDAV client sends with a body.

The headers are Content-MD5, ownCloud's OC-Checksum, and the digests of RFC 9530 and RFC 3230. `write_methods.py` checks an
upload before committing it, and `call.py` checks XML bodies.
"""

from __future__ import annotations

import base64
import hashlib
import zlib
from collections.abc import AsyncIterator, Iterator
from typing import Final

from starlette.datastructures import Headers

from ralnode_gateway_webdav.documents import DavError

_KINDS: Final = {
    "md5": "md5", "sha": "sha1", "sha1": "sha1", "sha256": "sha256", "sha-256": "sha256", "sha512": "sha512",
    "sha-512": "sha512", "sha3-256": "sha3_256", "adler": "adler32", "adler32": "adler32",
}  # fmt: skip
"""The supported algorithms, by the names that headers use for them."""


class Checksums:
    """The checksums that one request declares. The constructor raises DavError if any is malformed or unsupported."""

    def __init__(self, headers: Headers) -> None:
        try:
            self._declared = list(_declared(headers))
        except ValueError:
            raise DavError(400, "a checksum of the request cannot be read. Nothing was changed") from None
        kinds = {kind for kind, _ in self._declared}
        self._hashes = {kind: hashlib.new(kind, usedforsecurity=False) for kind in kinds - {"md5", "adler32"}}
        self._adler = zlib.adler32(b"") if "adler32" in kinds else None

    async def hash_stream(self, pieces: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
        """Pass on the pieces of a body, and hash them on the way."""
        async for piece in pieces:
            self._update(piece)
            yield piece

    def check_hashed(self, md5: str) -> None:
        """Raise DavError if the content that passed through `hash_stream` fails a checksum. `md5` is its hex digest, which
        the tree computes anyway.
        """
        found = {kind: each.digest() for kind, each in self._hashes.items()}
        found |= {"md5": bytes.fromhex(md5), "adler32": (self._adler or 0).to_bytes(4, "big")}
        if any(found[kind] != value for kind, value in self._declared):
            raise DavError(400, "the content came damaged: its checksum is another one. Nothing was changed")

    def check_whole(self, body: bytes) -> None:
        """Raise DavError if a complete body fails a checksum."""
        self._update(body)
        self.check_hashed(hashlib.md5(body, usedforsecurity=False).hexdigest())

    def _update(self, piece: bytes) -> None:
        for each in self._hashes.values():
            each.update(piece)
        if self._adler is not None:
            self._adler = zlib.adler32(piece, self._adler)


def _declared(headers: Headers) -> Iterator[tuple[str, bytes]]:
    """Yield the algorithm and value of each declared checksum. Raises ValueError for a malformed value, and DavError
    for an unknown algorithm.
    """
    for value in _members(headers, "content-md5"):
        yield "md5", base64.b64decode(value, validate=True)
    for member in " ".join(_members(headers, "oc-checksum")).split():
        name, _, value = member.partition(":")
        yield _kind(name), bytes.fromhex(value.zfill(8))  # Adler-32 comes without its leading zeros
    for member in _members(headers, "content-digest", "repr-digest", "digest"):
        name, _, value = member.partition(";")[0].partition("=")
        is_hex = name.lower() == "adler32"  # in RFC 3230 only
        kind = _kind(name)
        yield kind, bytes.fromhex(value.zfill(8)) if is_hex else base64.b64decode(value.strip(":"), validate=True)


def _members(headers: Headers, *names: str) -> list[str]:
    return [
        each.strip() for name in names for line in headers.getlist(name) for each in line.split(",") if each.strip()
    ]


def _kind(name: str) -> str:
    if name.lower() not in _KINDS:
        raise DavError(400, f"a checksum {name[:20]!r} cannot be checked; send SHA-256 or MD5. Nothing was changed")
    return _KINDS[name.lower()]
