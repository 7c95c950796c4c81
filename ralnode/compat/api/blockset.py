"""Defines `BlockSet`, with which planners of the first release name blocks: an immutable set of leaf indexes of one
source (a file or folder), kept as the bits of one big integer.

Union, intersection and counting over ten million blocks cost tens of microseconds. The set is exact, because a false
claim that a node holds a block would be unsafe.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, TypeAlias

import numpy as np
import numpy.typing as npt

Range: TypeAlias = tuple[int, int]
"""A half-open range (start, stop) of leaf indexes."""

_NONE: Final = 0
_ALL: Final = 1
_BITFIELD: Final = 2
_RANGES: Final = 3


class BlockSet:
    """A set of non-negative leaf indexes. It supports `==`, `|`, `&`, `-`, `len` and `in`, and iterates in ascending
    order.
    """

    __slots__ = ("bits",)

    bits: int

    def __init__(self, bits: int = 0) -> None:
        """Make the set that contains each index i for which bit i of `bits` is set."""
        self.bits = bits

    @classmethod
    def full(cls, count: int) -> BlockSet:
        """Return the set of the indexes 0 to `count` - 1."""
        return cls((1 << count) - 1)

    @classmethod
    def of(cls, indexes: Iterable[int]) -> BlockSet:
        """Build a set from indexes. Memory grows with the largest index, which the caller must bound."""
        listed = np.fromiter(indexes, dtype=np.int64)
        if not listed.size:
            return cls()
        mask = np.zeros(int(listed.max()) + 1, dtype=bool)
        mask[listed] = True
        return cls.from_mask(mask)

    @classmethod
    def from_mask(cls, mask: npt.NDArray[np.bool_]) -> BlockSet:
        """Build a set from a boolean array whose element i says whether index i is a member."""
        return cls(int.from_bytes(np.packbits(mask, bitorder="little").tobytes(), "little"))

    @classmethod
    def from_ranges(cls, ranges: Iterable[Range]) -> BlockSet:
        """Build a set from half-open (start, stop) ranges, which may overlap."""
        bits = 0
        for start, stop in ranges:
            bits |= ((1 << (stop - start)) - 1) << start
        return cls(bits)

    def mask(self, count: int) -> npt.NDArray[np.bool_]:
        """Return a boolean array of `count` elements, leaving out larger indexes."""
        size = (count + 7) // 8
        raw = (self.bits & ((1 << (size * 8)) - 1)).to_bytes(size, "little")
        return np.unpackbits(np.frombuffer(raw, dtype=np.uint8), bitorder="little", count=count).astype(bool)

    def indexes(self) -> npt.NDArray[np.int64]:
        """Return the members in ascending order."""
        return np.flatnonzero(self.mask(self.bits.bit_length()))

    def ranges(self) -> list[Range]:
        """Return the members as ascending half-open ranges, no two of them adjacent."""
        if not self.bits:
            return []
        edges = np.diff(np.concatenate(([False], self.mask(self.bits.bit_length()), [False])).astype(np.int8))
        return list(zip(np.flatnonzero(edges == 1).tolist(), np.flatnonzero(edges == -1).tolist(), strict=True))

    def first(self, count: int, start: int = 0) -> BlockSet:
        """Return at most `count` members, taken in ascending order from `start` and wrapping round to 0."""
        if len(self) <= count:
            return self
        members = self.indexes()
        cut = int(np.searchsorted(members, start))
        return BlockSet.of(np.concatenate((members[cut:], members[:cut]))[:count].tolist())

    def encode(self, count: int) -> bytes:
        """Encode the set for a source of `count` leaves: a tag byte for none, all, bitfield or ranges, then the
        data.
        """
        if not self.bits:
            return bytes([_NONE])
        if self.bits == (1 << count) - 1:
            return bytes([_ALL])
        bitfield = self.bits.to_bytes((self.bits.bit_length() + 7) // 8, "little")
        if len(self) > count // 2 and len(bitfield) < 64:
            return bytes([_BITFIELD]) + bitfield
        ranges = _encode_ranges(self.ranges(), len(bitfield))
        return bytes([_BITFIELD]) + bitfield if ranges is None else bytes([_RANGES]) + ranges

    @classmethod
    def decode(cls, data: bytes, count: int) -> BlockSet:
        """Reverse `encode`. Raise ValueError unless `data` is a set of indexes below `count`."""
        if not data:
            raise ValueError("empty block set")
        tag, body = data[0], data[1:]
        if tag == _NONE and not body:
            return cls()
        if tag == _ALL and not body:
            return cls.full(count)
        if tag == _BITFIELD and len(body) <= (count + 7) // 8:
            found = cls(int.from_bytes(body, "little"))
        elif tag == _RANGES and len(body) <= (count + 7) // 8 + 16:
            found = cls.from_ranges(_decode_ranges(body, count))
        else:
            raise ValueError("malformed block set")
        if found.bits.bit_length() > count:
            raise ValueError("block set names an index beyond the source")
        return found

    def __or__(self, other: BlockSet) -> BlockSet:
        return BlockSet(self.bits | other.bits)

    def __and__(self, other: BlockSet) -> BlockSet:
        return BlockSet(self.bits & other.bits)

    def __sub__(self, other: BlockSet) -> BlockSet:
        return BlockSet(self.bits & ~other.bits)

    def __contains__(self, index: int) -> bool:
        return bool(self.bits >> index & 1)

    def __len__(self) -> int:
        return self.bits.bit_count()

    def __bool__(self) -> bool:
        return self.bits != 0

    def __iter__(self) -> Iterator[int]:
        yield from self.indexes().tolist()

    def __eq__(self, other: object) -> bool:
        return isinstance(other, BlockSet) and self.bits == other.bits

    def __hash__(self) -> int:
        return hash(self.bits)

    def __repr__(self) -> str:
        shown = ", ".join(f"{a}-{b - 1}" if b - a > 1 else str(a) for a, b in self.ranges()[:4])
        return f"<BlockSet {len(self)}: {shown}{', …' if len(self.ranges()) > 4 else ''}>"


def _encode_ranges(ranges: list[Range], size_limit: int) -> bytes | None:
    """Encode ranges as alternating varints of gap and length. Return None if that takes `size_limit` bytes or more."""
    out, at = bytearray(), 0
    for start, stop in ranges:
        for value in (start - at, stop - start):
            while value > 0x7F:
                out.append(value & 0x7F | 0x80)
                value >>= 7
            out.append(value)
        at = stop
        if len(out) >= size_limit:
            return None
    return bytes(out)


def _decode_ranges(data: bytes, count: int) -> Iterator[Range]:
    values: list[int] = []
    value = shift = 0
    for byte in data:
        value |= (byte & 0x7F) << shift
        shift += 7
        if shift > 63:
            raise ValueError("malformed block set")
        if byte < 0x80:
            values.append(value)
            value = shift = 0
    if shift or len(values) % 2:
        raise ValueError("malformed block set")
    at = 0
    for gap, length in zip(values[::2], values[1::2], strict=True):
        start, at = at + gap, at + gap + length
        if at > count or length < 1:
            raise ValueError("block set names an index beyond the source")
        yield start, at
