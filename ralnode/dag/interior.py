"""Verifies the interior nodes of a content's DAG as a peer streams them, depth first and each once.

Every block must hash to its key, have links, and be linked from an earlier block. So a peer cannot make this node store
a block that does not belong to the content. Only the nodes between the root and the current block stay decoded in
memory.
"""

from __future__ import annotations

from ralnode.api.limits import DAG_DEPTH_MAX
from ralnode.api.model import Block
from ralnode.dag import cid as cids
from ralnode.dag.errors import DagError
from ralnode.dag.node import FsNode, open_node


class InteriorVerifier:
    """The verifier of one stream. `add` each block, then compare `count` and `size_bytes` with the content's
    `Source`.
    """

    def __init__(self, root: bytes, interior_count: int) -> None:
        self.count = 0
        self.size_bytes = 0
        self._expected = cids.to_key(root)
        self._count_max = interior_count
        self._stack: list[tuple[FsNode, int]] = []
        """The open nodes, each with the position of its next link."""
        self._seen: set[bytes] = set()

    def add(self, block: Block) -> None:
        """Accept the next block, or raise DagError if it may not come next. A refused block must not be stored."""
        key, data = block
        if not cids.verify(key, data):
            raise DagError(f"an interior node does not hash to its CID {cids.to_text(key)}")
        if key in self._seen or self.count == self._count_max:
            raise DagError(f"interior node {cids.to_text(key)} came twice, or more came than the source has")
        self._follow(key)
        node = open_node(key, data)
        if not node.link_count:
            raise DagError(f"{cids.to_text(key)} was sent as an interior node and has no links")
        self._push(node)
        self._seen.add(key)
        self.count += 1
        self.size_bytes += len(data)

    def _follow(self, key: bytes) -> None:
        """Advance to the next link to `key`, closing the nodes that have no such link."""
        if not self.count:
            if key != self._expected:
                raise DagError("the first interior node is not the root")
            return
        while self._stack:
            node, position = self._stack[-1]
            if position == node.link_count:
                self._stack.pop()
                continue
            self._stack[-1] = node, position + 1
            child = cids.to_key(node.link(position).cid)
            inline = cids.identity_data(child)
            if child == key:
                return
            if inline is not None:
                self._push(open_node(child, inline))
        raise DagError(f"interior node {cids.to_text(key)} is not linked from one before it, or is out of order")

    def _push(self, node: FsNode) -> None:
        """Open a node, unless its packed links show that it has only raw leaves below it."""
        if len(self._stack) >= DAG_DEPTH_MAX:
            raise DagError(f"interior nodes are more than {DAG_DEPTH_MAX} deep")
        if node.packed is None or cids.codec_of(node.packed.cids[: node.packed.width]) != cids.RAW:
            self._stack.append((node, 0))
