"""Keeps the methods that `KeyList` and `LeafKeys` of `ralnode.dag.keys` had in the first release. `restore` in
compat/api attaches these functions to the classes, which is why their first parameter is `self`.
"""

from __future__ import annotations

import numpy as np
import numpy.typing as npt

from ralnode.dag.keys import KeyList, LeafKeys


def find_key(self: KeyList, key: bytes, start: int = 0) -> int:
    """Return the lowest index of `key` from `start` on, or -1 if there is none."""
    return next((index for index in range(start, len(self)) if self[index] == key), -1)


def fingerprints(self: KeyList, start: int, stop: int) -> npt.NDArray[np.uint64]:
    """Return the last 8 bytes of each key from `start` to `stop` as an integer."""
    return np.frombuffer(bytearray().join(key[-8:].rjust(8, b"\0") for key in self[start:stop]), np.uint64)


def find_leaf(self: LeafKeys, key: bytes, hint: int = 0) -> int:
    """Return the index of a leaf with this key, preferring one from `hint` on, or -1 if there is none."""
    found = find_key(self.keys, key, hint)
    return find_key(self.keys, key) if found < 0 < hint else found


def _are_sizes_known(self: LeafKeys) -> bool:
    return all(self.size(index) is not None for index in range(len(self)))


sizes_known = property(_are_sizes_known)
