"""`PackedFile`: what the block table keeps of each file, in one object. Pure."""

from __future__ import annotations

import struct
from typing import Final

import numpy as np

from ralnode.api import Keys

_HEAD: Final = struct.Struct("<QIBbxx")
"""Number, count of interior nodes, copies and priority. Its 16 bytes keep the keys that follow aligned."""


class PackedFile(bytes):
    """Takes 70 bytes and 8 a block, where a tuple with two arrays takes 500. Its arrays are read-only views."""

    __slots__ = ()

    @classmethod
    def of(cls, number: int, keys: Keys, interior: Keys, copies: int, priority: int) -> PackedFile:
        packed = (np.asarray(each, np.uint64).tobytes() for each in (interior, keys))
        return cls(b"".join((_HEAD.pack(number, len(interior), copies, priority), *packed)))

    @property
    def number(self) -> int:
        return int(_HEAD.unpack_from(self)[0])

    @property
    def options(self) -> tuple[int, int]:
        """Copies and priority."""
        return _HEAD.unpack_from(self)[2:]

    @property
    def keys(self) -> Keys:
        """The short keys of the leaves, ascending."""
        return np.frombuffer(self, np.uint64, offset=self._keys_at)

    @property
    def interior(self) -> Keys:
        return np.frombuffer(self.packed_interior, np.uint64)

    @property
    def packed_interior(self) -> bytes:
        return self[_HEAD.size : self._keys_at]

    @property
    def _keys_at(self) -> int:
        return _HEAD.size + 8 * int(_HEAD.unpack_from(self)[1])
