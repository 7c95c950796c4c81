"""Encodes and decodes unsigned LEB128 integers (varints), which CIDs, protobuf messages and CAR files all use."""

from __future__ import annotations

from typing import Final

from ralnode.dag.errors import DagError

_ONE_BYTE: Final = {value: bytes((value,)) for value in range(0x80)}


def encode(value: int) -> bytes:
    """Return the shortest encoding of a non-negative integer."""
    if value < 0x80:
        return _ONE_BYTE[value]
    out = bytearray()
    while value > 0x7F:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)


def size(value: int) -> int:
    """Return the length of `encode(value)`."""
    return max(1, -(-value.bit_length() // 7))


def decode(buffer: bytes | bytearray | memoryview, offset: int) -> tuple[int, int]:
    """Return the varint at `offset` and the offset after it. Raises DagError if it is truncated or exceeds 64 bits."""
    value = shift = 0
    try:
        while (byte := buffer[offset]) > 0x7F:
            value |= (byte & 0x7F) << shift
            shift += 7
            offset += 1
            if shift > 63:
                raise DagError("a varint is longer than 64 bits")
    except IndexError:
        raise DagError("a varint is cut off") from None
    value |= byte << shift
    if value >> 64:
        raise DagError("a varint is longer than 64 bits")
    return value, offset + 1


def decode_shortest(buffer: bytes | bytearray | memoryview, offset: int) -> tuple[int, int]:
    """Decode as `decode` does, but raise DagError unless the encoding is the shortest.

    Multiformats require this, so that a block has only one key. Protobuf allows longer forms.
    """
    value, end = decode(buffer, offset)
    if end - offset > 1 and not buffer[end - 1]:
        raise DagError("a varint is not in its shortest form")
    return value, end


def delimited_field(message: bytes, offset: int) -> tuple[int, int]:
    """Return the start and end of the protobuf field whose length is at `offset`. Raises DagError if it is cut off."""
    length, start = decode(message, offset)
    if start + length > len(message):
        raise DagError("a protobuf field is cut off")
    return start, start + length
