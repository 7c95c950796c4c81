"""The checksums that S3 clients send in headers or trailers: CRCs, MD5 and the SHA family.

`body.py` verifies them before the content is committed as a file, and `parts.py` combines them for multipart uploads.
"""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Callable, Mapping
from functools import partial
from typing import Final, Protocol

import anycrc

from ralnode_gateway_s3 import xml
from ralnode_gateway_s3.errors import S3Error

PREFIX: Final = "x-amz-checksum-"


class _Hash(Protocol):
    def update(self, data: bytes, /) -> None: ...

    def digest(self) -> bytes: ...


class Crc:
    """A CRC with the interface of a `hashlib` hash."""

    def __init__(self, model: str, size_bytes: int) -> None:
        self._model = anycrc.Model(model)
        self._size_bytes = size_bytes
        self._value: int = self._model.calc(b"")

    def update(self, data: bytes, /) -> None:
        self._value = self._model.calc(data, self._value)

    def append(self, digest: bytes, size_bytes: int) -> None:
        """Extend the CRC as if content with this size and CRC had been read."""
        if size_bytes:
            self._value = self._model.combine(self._value, int.from_bytes(digest, "big"), size_bytes)

    def digest(self) -> bytes:
        return self._value.to_bytes(self._size_bytes, "big")


CRCS: Final[Mapping[str, Callable[[], Crc]]] = {
    "crc32": partial(Crc, "CRC32", 4),
    "crc32c": partial(Crc, "CRC32C", 4),
    "crc64nvme": partial(Crc, "CRC64-NVME", 8),
}
ALGORITHMS: Final[Mapping[str, Callable[[], _Hash]]] = {
    **CRCS,
    "md5": partial(hashlib.md5, usedforsecurity=False),
    "sha1": hashlib.sha1,
    "sha256": hashlib.sha256,
    "sha512": hashlib.sha512,
}


def encoded(digest: bytes) -> str:
    return base64.b64encode(digest).decode("ascii")


def algorithm_of(headers: Mapping[str, str]) -> str:
    """Return the checksum algorithm that a request names, or "". Raises S3Error if it is unsupported."""
    return _known(headers.get(f"{PREFIX}algorithm") or headers.get("x-amz-sdk-checksum-algorithm", ""))


def _known(name: str) -> str:
    if name and name.lower() not in ALGORITHMS:
        raise S3Error(
            "NotImplemented", f"Checksums can be {', '.join(ALGORITHMS)}, not {name[:40]}. Nothing was changed"
        )
    return name.lower()


def with_type(checksums: Mapping[str, str]) -> dict[str, str]:
    """Return the checksum headers plus `x-amz-checksum-type`, which is COMPOSITE if a value ends in a part count."""
    kind = "COMPOSITE" if any("-" in value for value in checksums.values()) else "FULL_OBJECT"
    return {**checksums, f"{PREFIX}type": kind} if checksums else {}


def as_xml(checksums: Mapping[str, str]) -> list[xml.Node]:
    """Convert checksum headers into the XML elements that S3 uses for them."""
    names = {header.removeprefix(PREFIX): value for header, value in checksums.items()}
    return [(f"Checksum{'Type' if name == 'type' else name.upper()}", value) for name, value in names.items()]


class Checksums:
    """The running checksums of one body. The expected values come from headers, or from a trailer that `x-amz-trailer`
    announces.
    """

    def __init__(self, headers: Mapping[str, str]) -> None:
        """Start a hash for each algorithm that the headers name. Raises S3Error for an unsupported algorithm."""
        self._read_tags = {name: headers[PREFIX + name] for name in ALGORITHMS if PREFIX + name in headers}
        trailer = headers.get("x-amz-trailer", "").lower().replace(",", " ").split()
        self._announced = {_known(name.removeprefix(PREFIX)) for name in trailer}
        self._hashes: dict[str, _Hash] = {}
        self._reported: set[str] = set()
        for name in (*self._read_tags, *self._announced, algorithm_of(headers)):
            self.include(name)
        self._payload_sha256 = headers.get("x-amz-content-sha256", "")
        if len(self._payload_sha256) == 64:
            self._hashes.setdefault("sha256", hashlib.sha256())

    def include(self, algorithm: str) -> None:
        """Compute this algorithm's checksum too; an empty name is ignored. Call this only before the first `update`."""
        if algorithm:
            self._hashes[algorithm] = ALGORITHMS[algorithm]()
            self._reported.add(algorithm)

    @property
    def is_free(self) -> bool:
        """Tell whether there is nothing to compute."""
        return not self._hashes

    def update(self, data: bytes) -> None:
        for each in self._hashes.values():
            each.update(data)

    def finish(self, trailer: Mapping[str, str]) -> dict[str, str]:
        """Compare the checksums with the expected values, and return them as response headers. Raises S3Error on a
        mismatch.
        """
        if len(self._payload_sha256) == 64 and self._hashes["sha256"].digest().hex() != self._payload_sha256:
            raise S3Error("XAmzContentSHA256Mismatch", "The content is not what was signed. Nothing was changed")
        behind = {name.removeprefix(PREFIX): value for name, value in trailer.items()}
        if behind.keys() != self._announced:
            raise S3Error("InvalidRequest", "The trailer is not what x-amz-trailer announced. Nothing was changed")
        found = {PREFIX + name: encoded(self._hashes[name].digest()) for name in sorted(self._reported)}
        for name, sent in (*self._read_tags.items(), *behind.items()):
            if found[PREFIX + name] != sent:
                raise S3Error(
                    "BadDigest", f"The content was damaged on its way: its {name} is another. Nothing was changed"
                )
        return found


def check_md5(headers: Mapping[str, str], md5: str) -> None:
    """Raise S3Error if `Content-MD5` differs from `md5`, the hex digest that was already computed for the ETag."""
    sent = headers.get("content-md5")
    if sent is not None and sent != encoded(bytes.fromhex(md5)):
        raise S3Error("BadDigest", "The content was damaged on its way: its MD5 is another. Nothing was changed")
