"""Builds the balanced UnixFS DAG of one file, for ingest.

The caller cuts the content into chunks and turns each into a `Leaf` with `make_leaf`, so that it can hash in threads.
`FileBuilder` takes the leaves in order, and returns interior blocks as they fill up. It holds at most `max_links` links
for each level.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from ralnode.api.model import Block
from ralnode.dag import cid as cids
from ralnode.dag import pb, unixfs
from ralnode.dag.pb import Link
from ralnode.dag.profile import Profile


class Leaf(NamedTuple):
    """A leaf's CID in the version that links use, the size of its block, and the size of the file content in it."""

    cid: bytes
    stored_bytes: int
    content_bytes: int


class Built(NamedTuple):
    """A finished file, directory or symlink, as its parent links to it."""

    cid: bytes
    tsize: int
    """The total size of its blocks, with repeated blocks counted each time."""
    content_bytes: int


def encode_chunk(profile: Profile, chunk: bytes) -> bytes:
    """Return the leaf block for a chunk of content."""
    return chunk if profile.raw_leaves else pb.encode((), unixfs.encode_leaf(chunk))


def leaf_cid(profile: Profile, block: bytes) -> bytes:
    """Return a leaf block's CID. A raw leaf has a CIDv1 in every profile, because a CIDv0 cannot name a codec."""
    return cids.raw_key(hashlib.sha256(block).digest()) if profile.raw_leaves else node_cid(profile, block)


def node_cid(profile: Profile, block: bytes) -> bytes:
    """Return the CID of a dag-pb block, in the profile's version."""
    return cids.make_v0(block) if profile.cid_version == 0 else cids.make(cids.DAG_PB, block)


def make_leaf(profile: Profile, chunk: bytes) -> tuple[Leaf, Block]:
    if profile.raw_leaves:
        key = cids.raw_key(hashlib.sha256(chunk).digest())
        return Leaf(key, len(chunk), len(chunk)), Block(key, chunk)
    block = encode_chunk(profile, chunk)
    cid = leaf_cid(profile, block)
    return Leaf(cid, len(block), len(chunk)), Block(cids.to_key(cid), block)


def make_node(profile: Profile, links: Iterable[Link], data: bytes, content_bytes: int) -> tuple[Built, Block]:
    """Encode a dag-pb node, and return its description for a parent together with its block."""
    listed = list(links)
    block = pb.encode(listed, data)
    cid = node_cid(profile, block)
    tsize = len(block) + sum(link.tsize for link in listed)
    return Built(cid, tsize, content_bytes), Block(cids.to_key(cid), block)


def make_symlink(profile: Profile, target: bytes) -> tuple[Built, Block]:
    return make_node(profile, (), unixfs.encode_symlink(target), 0)


class FileBuilder:
    """The builder of one file's DAG. `add` every leaf in order, then `finish`. An empty file has one empty leaf."""

    def __init__(self, profile: Profile) -> None:
        self._profile = profile
        self._levels: list[list[Built | Leaf]] = [[]]
        """The nodes of each level that have no parent yet. Level 0 holds leaves."""

    def add(self, leaf: Leaf) -> list[Block]:
        """Add the next leaf, and return the interior blocks that it completes, children before parents."""
        blocks: list[Block] = []
        self._push(0, leaf, blocks)
        return blocks

    def add_all(self, leaves: Sequence[Leaf]) -> list[Block]:
        """Add several leaves in order, and return the interior blocks that they complete."""
        if len(self._levels[0]) + len(leaves) < self._profile.max_links:
            self._levels[0] += leaves
            return []
        return [block for leaf in leaves for block in self.add(leaf)]

    def finish(self) -> tuple[Built, list[Block]]:
        """Return the file's root and the remaining interior blocks. Raises ValueError if no leaf was added.

        A trailing group gets a parent even if it is a single child, so that all leaves are equally deep.
        """
        if not any(self._levels):
            raise ValueError("a file has at least one leaf")
        blocks: list[Block] = []
        level = 0
        while len(self._levels[level]) != 1 or any(self._levels[level + 1 :]):
            if self._levels[level]:
                self._wrap(level, blocks)
            level += 1
        return Built(*self._levels[level][0]), blocks

    def _push(self, level: int, child: Built | Leaf, blocks: list[Block]) -> None:
        if level == len(self._levels):
            self._levels.append([])
        waiting = self._levels[level]
        waiting.append(child)
        if len(waiting) == self._profile.max_links:
            self._wrap(level, blocks)

    def _wrap(self, level: int, blocks: list[Block]) -> None:
        """Make a parent for the waiting nodes of a level, and add it to the level above."""
        children = self._levels[level]
        self._levels[level] = []
        sizes = [child.content_bytes for child in children]
        links = [(cid, tsize) for cid, tsize, _ in children]
        data = pb.encode_nameless(links, unixfs.encode_file(sizes))
        cid = node_cid(self._profile, data)
        blocks.append(Block(cids.to_key(cid), data))
        self._push(level + 1, Built(cid, len(data) + sum(tsize for _, tsize in links), sum(sizes)), blocks)
