"""The byte format of a segment, which is CARv1 (https://ipld.io/specs/transport/car/carv1/). The segment writer frames
records with `head`, and recovery parses them with `records`.

A segment has no root, but older readers refuse a header without one, so the header names the customary placeholder, the
empty identity CID.

A deleted record becomes a *pad*: a record of the same length whose data is zeros. Its CID uses double SHA-256, which no
stored block does, so a pad is never confused with a stored block of zeros. A segment with holes is therefore still a
valid CAR file in which every record verifies.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Iterator
from functools import lru_cache
from typing import Final, NamedTuple, TypeAlias

from ralnode.dag import car, cid, varint

_NO_ROOT: Final = b"\x01\x55\x00\x00"
HEADER: Final = car.encode_header([_NO_ROOT])

_HEAD_BYTES_MAX: Final = 10 + cid.CID_BYTES_MAX
_SEARCH_BYTES: Final = 1 << 20
_SHA256_CID: Final = re.compile(rb"\x01[\x55\x70\x71][\x12\x56]\x20")
"""The first bytes of every common CID. The search for the next record after damage looks for them."""
_PAD_PREFIX: Final = bytes((1, cid.RAW, cid.DBL_SHA2_256, 32))

RECORD_BYTES_MAX: Final = 10 + car.SECTION_BYTES_MAX

Read: TypeAlias = Callable[[int, int], bytes]
"""A function from (offset, length) to bytes. It returns fewer bytes at the end of the file."""


class Record(NamedTuple):
    """A record that verifies: its key, and the position of its data."""

    key: bytes
    offset: int
    """The offset of the data. The length prefix and the key lie before it."""
    length: int


class Damage(NamedTuple):
    """A range of bytes that belongs to no record that verifies."""

    offset: int
    length: int


def head(key: bytes, length: int) -> bytes:
    """Return the length prefix and key that precede a record's data."""
    return _length_prefix(len(key) + length) + key


_length_prefix: Final = lru_cache(maxsize=64)(varint.encode)


def head_bytes(key: bytes, length: int) -> int:
    size = len(key) + length
    return len(key) + (1 if size < 1 << 7 else 2 if size < 1 << 14 else 3 if size < 1 << 21 else varint.size(size))


def record_bytes(key: bytes, length: int) -> int:
    return head_bytes(key, length) + length


PAD_KEY_BYTES: Final = 36
"""The length of a pad's key. It equals that of all common keys, so that it can overwrite them in place."""


@lru_cache(maxsize=16)
def pad_key(length: int) -> bytes:
    """Return the key of a pad with `length` zeros."""
    return _PAD_PREFIX + hashlib.sha256(hashlib.sha256(bytes(length)).digest()).digest()


def is_pad(key: bytes, length: int) -> bool:
    return key.startswith(_PAD_PREFIX) and key == pad_key(length)


def records(read: Read, size_bytes: int, start: int = 0) -> Iterator[Record | Damage]:
    """Yield the records that verify and the damaged ranges between them, in file order. Every block is hashed. A
    `start` other than 0 must be the beginning of a record.
    """
    offset = start or len(HEADER)
    if not start and read(0, offset) != HEADER:
        yield Damage(0, min(offset, size_bytes))
    while offset < size_bytes:
        record = _record_at(read, offset, size_bytes)
        if record is None:
            start = _next_record(read, offset + 1, size_bytes)
            yield Damage(offset, start - offset)
            offset = start
        else:
            yield record
            offset = record.offset + record.length


def _record_at(read: Read, offset: int, size_bytes: int) -> Record | None:
    """Return the record that begins at `offset`, or None unless it is complete and verifies."""
    start = read(offset, _HEAD_BYTES_MAX)
    try:
        size, at = varint.decode(start, 0)
        key, end = cid.read(start, at)
    except ValueError:
        return None
    length = size - (end - at)
    if size > car.SECTION_BYTES_MAX or length < 0 or offset + end + length > size_bytes:
        return None
    if not cid.verify(key, read(offset + end, length)):
        return None
    return Record(key, offset + end, length)


def _next_record(read: Read, offset: int, size_bytes: int) -> int:
    """Return the offset of the next good record at or after `offset`, or the file's size if there is none."""
    while offset < size_bytes:
        window = read(offset, _SEARCH_BYTES + _HEAD_BYTES_MAX)
        for match in _SHA256_CID.finditer(window, 0, _SEARCH_BYTES + 4):
            for prefix_bytes in range(1, min(4, match.start()) + 1):
                start = offset + match.start() - prefix_bytes
                has_prefix = _starts_record(window, match.start() - prefix_bytes, match.start())
                if has_prefix and _record_at(read, start, size_bytes):
                    return start
        offset += _SEARCH_BYTES - 4
    return size_bytes


def _starts_record(window: bytes, start: int, key_start: int) -> bool:
    """Tell whether the bytes from `start` to `key_start` are exactly one varint that could be a record's size."""
    try:
        size, end = varint.decode(window, start)
    except ValueError:
        return False
    return end == key_start and 36 <= size <= car.SECTION_BYTES_MAX
