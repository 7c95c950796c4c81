"""Decodes one block as a UnixFS node: a file or part of one, a directory, a HAMT shard or a symlink.

`open_node` combines the decoders of pb.py and unixfs.py, and checks every rule that needs no other block. All walks
read blocks through it.
"""

from __future__ import annotations

from array import array
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

import numpy as np
import numpy.typing as npt

from ralnode.dag import cid as cids
from ralnode.dag import pb, unixfs
from ralnode.dag.errors import DagError
from ralnode.dag.pb import Link, PackedLinks
from ralnode.dag.unixfs import Kind

FANOUT_MAX: Final = 1024
"""The largest HAMT fanout. Larger values only serve to exhaust memory (CVE-2023-23625)."""
_NO_SIZES: Final[array[int]] = array("Q")


@dataclass(frozen=True, slots=True)
class FsNode:
    """A decoded and checked UnixFS node. Use `link` and `links`, which hide the two forms of storing links."""

    kind: Kind
    data: bytes
    """A file's content before that of its links, or a symlink's target."""
    size_bytes: int
    """The size of all file content in and below this node; 0 for other kinds."""
    blocksizes: array[int]
    fanout: int
    packed: PackedLinks | None
    """The links in columns, if `pb.decode_packed` could read them."""
    listed: Sequence[Link]
    """The links as a list, if `packed` is None."""
    mtime_ms: int = 0
    """The time of modification; 0 if the node has none."""
    is_executable: bool = False
    """Whether this is a file that its owner may run."""

    @property
    def is_file(self) -> bool:
        return self.kind in (Kind.FILE, Kind.RAW)

    @property
    def link_count(self) -> int:
        return len(self.listed) if self.packed is None else len(self.packed.tsizes)

    def link(self, position: int) -> Link:
        if self.packed is None:
            return self.listed[position]
        start = position * self.packed.width
        return Link(self.packed.cids[start : start + self.packed.width], b"", int(self.packed.tsizes[position]))

    def links(self) -> Iterator[Link]:
        return map(self.link, range(self.link_count))

    def content_sizes(self) -> npt.NDArray[np.int64]:
        """Return the size of the content below each link of a file."""
        return np.frombuffer(self.blocksizes, np.uint64).astype(np.int64)


def open_node(key: bytes, block: bytes) -> FsNode:
    """Decode a raw or dag-pb block. Raises DagError if it is neither, or breaks a rule of UnixFS."""
    codec = cids.codec_of(key)
    if codec == cids.RAW:
        return FsNode(Kind.FILE, block, len(block), _NO_SIZES, 0, None, ())
    if codec != cids.DAG_PB:
        raise DagError(f"codec {codec:#x} of {cids.to_text(key)} is not UnixFS")
    packed = pb.decode_packed(block)
    links, fields = pb.decode(block) if packed is None else ((), packed.data)
    message = unixfs.decode(fields)
    kind, data, sizes = message.kind, message.data, message.blocksizes
    size = len(data) + sum(sizes) if kind in (Kind.FILE, Kind.RAW) else 0
    is_executable = kind == Kind.FILE and bool(message.mode & 0o100)
    node = FsNode(kind, data, size, sizes, message.fanout, packed, links, message.mtime_ms, is_executable)
    _check(node, message)
    return node


def leaf_content(key: bytes, block: bytes) -> bytes:
    """Return the file content in a leaf. Raises DagError if the block is no leaf of a file."""
    if cids.codec_of(key) == cids.RAW:
        return block
    node = open_node(key, block)
    if not node.is_file or node.link_count:
        raise DagError(f"{cids.to_text(key)} is linked as a leaf of a file and is none")
    return node.data


def _check(node: FsNode, message: unixfs.Data) -> None:
    if node.is_file:
        _check_file(node, message)
    elif node.kind == Kind.SYMLINK and node.link_count:
        raise DagError("a symlink has links below it")
    elif node.kind == Kind.SHARD:
        fanout = message.fanout
        if message.hash_type != unixfs.MURMUR3 or fanout % 8 or fanout & (fanout - 1) or not 8 <= fanout <= FANOUT_MAX:
            raise DagError(f"a HAMT directory has hash {message.hash_type:#x} and fanout {fanout}")


def _check_file(node: FsNode, message: unixfs.Data) -> None:
    if len(message.blocksizes) != node.link_count:
        raise DagError(f"a file node has {node.link_count} links and {len(message.blocksizes)} sizes for them")
    if message.filesize != node.size_bytes and (node.link_count or message.filesize):
        raise DagError(f"a file node claims {message.filesize} bytes and has {node.size_bytes}")
    if any(link.name for link in node.listed):
        raise DagError("a file node has a named link")
