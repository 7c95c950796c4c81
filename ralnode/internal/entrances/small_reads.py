"""The optional extensions of the storage and of the tree with which a small file is read in one trip to a thread.

Only bundled plugins have or use them. Both may decline any read, and the caller then takes the released interface,
which also finds and reports what is wrong.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Protocol, runtime_checkable

from ralnode.api import BlockKey, Item


@runtime_checkable
class ReadsSmallBlocks(Protocol):
    """An optional extension of `Storage` that reads in the caller's thread."""

    def read_small(self, keys: Sequence[BlockKey], size_bytes_max: int) -> Mapping[BlockKey, bytes | None]:
        """Return the verified bytes of at most 64 blocks. This blocks, and may be called from any thread at any time.

        A block that is not held is left out. A block that only `get` can deal with, such as a larger or a bad one, has
        None. Raises StorageError.
        """
        ...


@runtime_checkable
class ReadsSmallFiles(Protocol):
    """An optional extension of `Tree` that reads a small file without a task."""

    def read_small(self, path: str, then: Callable[[tuple[Item, bytes] | None], None]) -> None:
        """Call `then` once, in a later turn of the event loop, with the current file at a path and its verified content.

        It gets None if there is no small file under exactly this spelling, or if the file cannot be read quickly.
        """
        ...
