"""Makes the files of a simulated cluster. Their blocks are tiny and hash to their keys, but count at a nominal size.

So a thousand simulated nodes can hold terabytes. A leaf's bytes depend only on its number, so files can share blocks.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from ralnode.api import BlockKey, Keys, Root, Source
from ralnode.api.limits import MIB
from ralnode.dag import cid

LEAVES_PER_INTERIOR: Final = 100
INTERIOR_BYTES: Final = 6000
_INTERIOR: Final = b"interior"


@dataclass(frozen=True, slots=True)
class Content:
    """A source with the keys of its blocks: `leaves[i]` is leaf i."""

    source: Source
    leaves: tuple[BlockKey, ...]
    interior: tuple[BlockKey, ...]


class Contents:
    """The registry of all files and blocks of one simulation, with each block's bytes and nominal size."""

    def __init__(self) -> None:
        self._by_root: dict[Root, Content] = {}
        self._data: dict[BlockKey, bytes] = {}
        self._size_bytes: dict[BlockKey, int] = {}
        self._by_short: dict[int, BlockKey] = {}
        self._next_content = 0

    def make(
        self,
        name: str,
        leaf_count: int,
        block_bytes: int = MIB,
        copies: int = 2,
        priority: int = 0,
        first_content: int | None = None,
    ) -> Content:
        """Make a file. Its leaves are numbered from `first_content` on, to share them with other files, or are new."""
        first = self._next_content if first_content is None else first_content
        leaves = tuple(
            self._block(cid.RAW, b"leaf %d" % number, block_bytes) for number in range(first, first + leaf_count)
        )
        interior_count = 1 + leaf_count // LEAVES_PER_INTERIOR
        title = b"%s %s %d %d %d" % (_INTERIOR, name.encode(), first, leaf_count, copies)
        interior = tuple(
            self._block(cid.DAG_PB, b"%s %d" % (title, number), INTERIOR_BYTES) for number in range(interior_count)
        )
        total_bytes = leaf_count * block_bytes
        source = Source(
            root=interior[0],
            name=name,
            size_bytes=total_bytes,
            leaf_count=leaf_count,
            leaf_bytes=total_bytes,
            interior_count=interior_count,
            interior_bytes=interior_count * INTERIOR_BYTES,
            copies=copies,
            priority=priority,
        )
        self._next_content = max(self._next_content, first + leaf_count)
        content = Content(source, leaves, interior)
        self._by_root[source.root] = content
        return content

    def of(self, root: Root) -> Content:
        return self._by_root[root]

    def data_of(self, key: BlockKey) -> bytes:
        return self._data[key]

    def size_of(self, key: BlockKey) -> int:
        """Return a block's nominal size in bytes."""
        return self._size_bytes[key]

    def keys_of(self, keys: Keys) -> list[BlockKey]:
        """Return the full keys for these short keys."""
        return [self._by_short[key] for key in keys.tolist()]

    def _block(self, codec: int, data: bytes, size_bytes: int) -> BlockKey:
        key = cid.make(codec, data)
        self._data[key] = data
        self._by_short[cid.short_key(key)] = key
        self._size_bytes[key] = size_bytes
        return key
