"""This module filters an untrusted CAR stream for pull.py, and keeps only verified blocks of the requested DAG. It does
no IO.

A block belongs to the DAG if it is the root or an earlier block links to it. Other blocks are dropped, and too many of
them raise DagError.
"""

from __future__ import annotations

from typing import Final

from ralnode.api import Block
from ralnode.api.limits import MIB
from ralnode.dag import cid as cids
from ralnode.dag.car import CarReader
from ralnode.dag.errors import DagError
from ralnode.dag.node import open_node

EXPECTED_MAX: Final = 500_000
"""The most links that may wait for their blocks, which takes 60 MB. In depth-first order a DAG of 1 TiB needs a few
thousand.
"""
FOREIGN_BYTES_MAX: Final = 64 * MIB
FOREIGN_COUNT_MAX: Final = 10_000
"""The most unexpected blocks to tolerate. A CAR in another order begins with such blocks."""


class CarStream:
    """A parser for one CAR stream that should hold the DAG below `root`."""

    def __init__(self, root: bytes) -> None:
        self.reader = CarReader()
        self._expected: dict[bytes, int | None] = {cids.to_key(root): None}
        """The keys of the blocks that are still to come, each with the content size that its parent states, if any."""
        self._foreign_count = 0
        self._foreign_bytes = 0
        self.root_block: bytes | None = None
        self.root = cids.to_key(root)

    def feed(self, piece: bytes) -> list[Block]:
        """Return the DAG's blocks that this piece completes, in order. If this raises DagError, keep nothing of the
        piece.
        """
        return [block for block in self.reader.feed(piece) if self._belongs(block)]

    def _belongs(self, block: Block) -> bool:
        """Tell whether a block was expected, and if so expect its children. Raise DagError after too many unexpected
        blocks.
        """
        key, data = block
        if key not in self._expected:
            self._foreign_count += 1
            self._foreign_bytes += len(data)
            if self._foreign_count > FOREIGN_COUNT_MAX or self._foreign_bytes > FOREIGN_BYTES_MAX:
                raise DagError("the CAR holds much that does not belong to what was asked for")
            return False
        stated_bytes = self._expected.pop(key)
        if key == self.root:
            self.root_block = data
        if cids.codec_of(key) in (cids.RAW, cids.DAG_PB):
            self._open(key, data, stated_bytes)
        return True

    def _open(self, key: bytes, data: bytes, stated_bytes: int | None) -> None:
        """Check a block's content size against the size that its parent states, and add its children to the expected
        blocks.
        """
        node = open_node(key, data)
        if stated_bytes is not None and node.size_bytes != stated_bytes:
            raise DagError(
                f"{cids.to_text(key)} has {node.size_bytes} bytes of content, its parent says {stated_bytes}"
            )
        for position in range(node.link_count):
            child = cids.to_key(node.link(position).cid)
            if cids.identity_data(child) is None:
                self._expected.setdefault(child, node.blocksizes[position] if node.is_file else None)
        if len(self._expected) > EXPECTED_MAX:
            raise DagError(f"the CAR opens more than {EXPECTED_MAX} links before it sends what they lead to")
