"""Encodes and decodes the UnixFS `Data` message inside a dag-pb block: https://specs.ipfs.tech/unixfs/.

The message gives a node's kind, and the sizes of a file's parts. `mode` and `mtime` are read but never written, since
no profile has them.
"""

from __future__ import annotations

from array import array
from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Final

import numpy as np

from ralnode.api.limits import LINKS_PER_NODE_MAX
from ralnode.dag import varint
from ralnode.dag.errors import DagError

MURMUR3: Final = 0x22
"""The code of murmur3-x64-64, the only hash of HAMT directories."""
SIZE_MAX: Final = 1 << 62
"""The largest size. Larger ones cannot be real, and would overflow signed arithmetic."""


SECONDS_MAX: Final = 1 << 34
"""The latest mtime, in the year 2514. Times before 1970 decode as larger numbers, and are ignored too."""


class Kind(IntEnum):
    """UnixFS's `DataType`. RAW is an old wrapping of a file's bytes, which is read but never written."""

    RAW = 0
    DIRECTORY = 1
    FILE = 2
    SYMLINK = 4
    SHARD = 5


@dataclass(frozen=True, slots=True)
class Data:
    """A decoded UnixFS message."""

    kind: Kind
    data: bytes = b""
    """A file's content before that of its links, a symlink's target, or a shard's bitfield."""
    filesize: int = 0
    blocksizes: array[int] = field(default_factory=lambda: array("Q"))
    """The size of the content below each link of a file."""
    hash_type: int = 0
    fanout: int = 0
    mode: int = 0
    """The permission bits; 0 if the message has none."""
    mtime_ms: int = 0
    """The time of modification; 0 if the message has none."""


EMPTY_DIRECTORY: Final = b"\x08\x01"


def encode_leaf(content: bytes) -> bytes:
    """Return the message of a leaf, which may also be a whole small file."""
    body = b"\x12" + varint.encode(len(content)) + content if content else b""
    return b"\x08\x02" + body + b"\x18" + varint.encode(len(content))


def encode_file(blocksizes: Iterable[int]) -> bytes:
    """Return the message of a file node that only links to its parts."""
    sizes = list(blocksizes)
    return b"".join((b"\x08\x02\x18", varint.encode(sum(sizes)), *(b"\x20" + varint.encode(size) for size in sizes)))


def encode_symlink(target: bytes) -> bytes:
    return b"\x08\x04\x12" + varint.encode(len(target)) + target


def encode_shard(bitfield: bytes, fanout: int) -> bytes:
    """Return the message of a HAMT shard. `bitfield` is big-endian without leading zero bytes."""
    return b"\x08\x05\x12" + varint.encode(len(bitfield)) + bitfield + b"\x28\x22\x30" + varint.encode(fanout)


def decode(message: bytes) -> Data:
    """Decode a UnixFS message. Raises DagError if it is malformed or of an unknown kind."""
    numbers: dict[int, int] = {}
    content = mtime = b""
    sizes = array("Q")
    at = 0
    while at < len(message):
        tag = message[at]
        if tag in (0x08, 0x18, 0x28, 0x30, 0x38):
            numbers[tag], at = varint.decode(message, at + 1)
        elif tag == 0x20:
            at = _blocksizes(message, at, sizes)
        elif tag in (0x12, 0x22, 0x42):
            start, at = varint.delimited_field(message, at + 1)
            if tag == 0x12:
                content = message[start:at]
            elif tag == 0x22:
                _packed_blocksizes(message[start:at], sizes)
            else:
                mtime = message[start:at]
        else:
            raise DagError(f"UnixFS field with tag {tag:#x} is unknown")
    return _checked(numbers, content, sizes, mtime)


def _checked(numbers: dict[int, int], content: bytes, sizes: array[int], mtime: bytes) -> Data:
    try:
        kind = Kind(numbers[0x08])
    except KeyError, ValueError:
        raise DagError(f"UnixFS type {numbers.get(0x08)} is not known") from None
    total = numbers.get(0x18, 0)
    if total > SIZE_MAX or (sizes and max(sizes) > SIZE_MAX):
        raise DagError("UnixFS sizes are beyond reason")
    return Data(
        kind, content, total, sizes, numbers.get(0x28, 0), numbers.get(0x30, 0), numbers.get(0x38, 0), _time_ms(mtime)
    )


def _time_ms(mtime: bytes) -> int:
    """Convert a UnixTime message (seconds and optional nanoseconds) to milliseconds; 0 if absent or out of range."""
    if not mtime.startswith(b"\x08"):
        return 0
    seconds, at = varint.decode(mtime, 1)
    nanoseconds = int.from_bytes(mtime[at + 1 : at + 5], "little") if mtime[at : at + 1] == b"\x15" else 0
    return seconds * 1000 + min(nanoseconds // 1_000_000, 999) if seconds <= SECONDS_MAX else 0


def _blocksizes(message: bytes, at: int, sizes: array[int]) -> int:
    """Append the blocksize at `at` and its immediate repetitions to `sizes`, and return the offset after them.

    Nearly all blocksizes of a node are equal, so this usually runs twice for a node.
    """
    value, end = varint.decode(message, at + 1)
    unit = message[at:end]
    count = 1
    if message.startswith(unit, end):
        count += _repeats(message, end, unit)
    if len(sizes) + count > LINKS_PER_NODE_MAX:
        raise DagError(f"a UnixFS message has more than {LINKS_PER_NODE_MAX} blocksizes")
    sizes.extend(array("Q", (value,)) * count)
    return at + count * len(unit)


def _repeats(message: bytes, at: int, unit: bytes) -> int:
    rows = np.frombuffer(message, np.uint8, (len(message) - at) // len(unit) * len(unit), at).reshape(-1, len(unit))
    same = (rows == np.frombuffer(unit, np.uint8)).all(axis=1)
    return len(rows) if same.all() else int(np.argmin(same))


def _packed_blocksizes(packed: bytes, sizes: array[int]) -> None:
    at = 0
    while at < len(packed):
        value, at = varint.decode(packed, at)
        sizes.append(value)
        if len(sizes) > LINKS_PER_NODE_MAX:
            raise DagError(f"a UnixFS message has more than {LINKS_PER_NODE_MAX} blocksizes")
