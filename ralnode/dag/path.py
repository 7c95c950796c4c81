"""Resolves a path below a CID, through directories, HAMTs and IPLD documents.

The functions that need blocks are walks (see walk.py). Symlinks are not followed; the caller decides what they mean.
"""

from __future__ import annotations

from collections import deque
from typing import NamedTuple

from ralnode.dag import cid as cids
from ralnode.dag import document, hamt
from ralnode.dag.errors import MissingBlockError, PathError
from ralnode.dag.node import FsNode, open_node
from ralnode.dag.pb import Link
from ralnode.dag.unixfs import Kind
from ralnode.dag.walk import Need, Walk


class Resolved(NamedTuple):
    """A node together with its CID and its block."""

    cid: bytes
    """The CID in the version (0 or 1) by which the parent links to it."""
    block: bytes
    node: FsNode


class Crossing(NamedTuple):
    """The result of following a path to its first link."""

    cid: bytes | None
    """The link's target; None if the path ends inside a document."""
    rest: list[bytes]
    """The names of the path that remain after the link."""


def split_path(text: str) -> list[bytes]:
    """Split a path into names, dropping empty ones and `.`, and applying `..`. Raises PathError if it leaves the
    root.
    """
    parts: list[bytes] = []
    for part in text.split("/"):
        if part == "..":
            if not parts:
                raise PathError(f"path {text!r} leads out of its root")
            parts.pop()
        elif part not in ("", "."):
            parts.append(encode_name(part))
    return parts


def encode_name(text: str) -> bytes:
    """Return a name's bytes in a DAG. Surrogate escapes stand for bytes that are not UTF-8. Raises PathError."""
    try:
        return text.encode("utf-8", "surrogateescape")
    except UnicodeEncodeError:
        raise PathError(f"{text!r} cannot be the name of a file") from None


def resolve(root: bytes, path: list[bytes]) -> Walk[Resolved]:
    """Return the node at `path` below `root`. Raises PathError if there is none, MissingBlockError or DagError."""
    found = yield from read_node(root)
    for depth, name in enumerate(path):
        shown = b"/".join(path[: depth + 1]).decode("utf-8", "replace")
        found = yield from read_node((yield from _entry(found.node, name, shown)))
    return found


def next_link(cid: bytes, path: list[bytes]) -> Walk[Crossing]:
    """Follow a non-empty path until it leaves the directory or document `cid`, without reading the link's target.

    Raises PathError, MissingBlockError or DagError.
    """
    codec = cids.codec_of(cid)
    if codec in document.LINKED:
        names = deque(path)
        target = document.enter(document.decode(codec, (yield from _read_block(cid))), names)
        return Crossing(target, list(names))
    found = yield from read_node(cid)
    target = yield from _entry(found.node, path[0], path[0].decode("utf-8", "replace"))
    return Crossing(target, path[1:])


def read_node(cid: bytes) -> Walk[Resolved]:
    """Fetch and decode one node. An identity CID needs no fetch."""
    block = yield from _read_block(cid)
    return Resolved(cid, block, open_node(cids.to_key(cid), block))


def _read_block(cid: bytes) -> Walk[bytes]:
    key = cids.to_key(cid)
    block = cids.identity_data(key)
    if block is None:
        (block,) = yield Need([key])
    if block is None:
        raise MissingBlockError(key)
    return block


def _entry(node: FsNode, name: bytes, shown: str) -> Walk[bytes]:
    """Return the CID of a directory's entry. `shown` is the path for error messages."""
    if node.kind == Kind.DIRECTORY:
        link = next((link for link in node.links() if link.name == name), None)
    elif node.kind == Kind.SHARD:
        link = yield from _look_up(node, name)
    else:
        raise PathError(f"there is no {shown!r}: what should contain it is a {node.kind.name.lower()}")
    if link is None:
        raise PathError(f"there is no {shown!r}")
    return link.cid


def _look_up(shard: FsNode, name: bytes) -> Walk[Link | None]:
    """Return the link to the entry `name` of a HAMT directory, or None."""
    value, depth = hamt.name_hash(name), 0
    while True:
        prefix = f"{hamt.slot(value, depth, shard.fanout):0{hamt.prefix_chars(shard.fanout)}X}".encode()
        link = next((link for link in shard.links() if link.name in (prefix, prefix + name)), None)
        if link is None or len(link.name) > len(prefix):
            return link._replace(name=name) if link is not None else None
        found = yield from read_node(link.cid)
        if found.node.kind != Kind.SHARD or found.node.fanout != shard.fanout:
            raise PathError("a shard of a HAMT directory is none, or has another fanout")
        shard, depth = found.node, depth + 1
