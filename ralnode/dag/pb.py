"""Encodes and decodes dag-pb blocks, which hold links and some bytes: https://ipld.io/specs/codecs/dag-pb/spec/.

Encoding is canonical, with the links first, and decoding accepts both orders. `decode` is the reference decoder.
`decode_packed` gives the same result a hundred times faster for the nodes of files, whose many links differ only in
digest and size.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from functools import cache, lru_cache
from typing import Final, NamedTuple, TypeAlias

import numpy as np
import numpy.typing as npt

from ralnode.api.limits import BLOCK_BYTES_MAX, LINKS_PER_NODE_MAX
from ralnode.dag import cid as cids
from ralnode.dag import varint
from ralnode.dag.errors import DagError

_LINKS: Final = 0x12
_DATA: Final = 0x0A
_HASH: Final = 0x0A
_NAME: Final = 0x12
_TSIZE: Final = 0x18
_RUNS_MAX: Final = 8
"""The most runs for `decode_packed`. A balanced node has at most two, and with many `decode` is as fast."""
_VARINT_WEIGHTS: Final = 128 ** np.arange(8, dtype=np.int64)

_Bytes: TypeAlias = npt.NDArray[np.uint8]


class Link(NamedTuple):
    """A link to a block. `name` is empty inside files. `tsize` is a hint of the linked DAG's total size, or 0."""

    cid: bytes
    name: bytes = b""
    tsize: int = 0


class Node(NamedTuple):
    links: Sequence[Link]
    data: bytes


class _Run(NamedTuple):
    """Consecutive links of the same encoded form, with one row of `cids` for each link."""

    prefix: bytes
    cids: _Bytes
    tsizes: npt.NDArray[np.int64]
    end: int


class PackedLinks(NamedTuple):
    """A node with nameless links, in columns. `cids` concatenates CIDs of `width` bytes that all have the same
    prefix.
    """

    cids: bytes
    width: int
    tsizes: npt.NDArray[np.int64]
    data: bytes


def encode_link(link: Link) -> bytes:
    """Encode one link. An empty name is written out (`12 00`), as all IPFS importers do."""
    cid = b"\x0a" + varint.encode(len(link.cid)) + link.cid
    name = b"\x12" + varint.encode(len(link.name)) + link.name
    body = cid + name + b"\x18" + varint.encode(link.tsize)
    return b"\x12" + varint.encode(len(body)) + body


def link_size(cid_bytes: int, name_bytes: int, tsize: int) -> int:
    """Return the length of an encoded link without encoding it."""
    body = 3 + varint.size(cid_bytes) + cid_bytes + varint.size(name_bytes) + name_bytes + varint.size(tsize)
    return 1 + varint.size(body) + body


def encode(links: Iterable[Link], data: bytes) -> bytes:
    """Encode a block, keeping the links in the order given."""
    return b"".join((*map(encode_link, links), b"\x0a", varint.encode(len(data)), data))


def encode_nameless(links: Iterable[tuple[bytes, int]], data: bytes) -> bytes:
    """Encode a file's node as `encode` would, from pairs of CID and tsize."""
    return b"".join([cid.join(around_cid(len(cid), tsize)) for cid, tsize in links]) + encode((), data)


@lru_cache(maxsize=256)
def around_cid(cid_bytes: int, tsize: int) -> tuple[bytes, bytes]:
    """Return the bytes before and after the CID in an encoded link without a name."""
    behind = b"\x12\x00\x18" + varint.encode(tsize)
    return encode_link(Link(bytes(cid_bytes), b"", tsize))[: -cid_bytes - len(behind)], behind


def decode(block: bytes) -> Node:
    """Decode a dag-pb block. Raises DagError if it is malformed or too large."""
    if len(block) > BLOCK_BYTES_MAX:
        raise DagError(f"a dag-pb block of {len(block)} bytes is larger than {BLOCK_BYTES_MAX}")
    links: list[Link] = []
    data: bytes | None = None
    at, links_ended = 0, False
    while at < len(block):
        tag = block[at]
        start, end = varint.delimited_field(block, at + 1)
        at = end
        if tag == _LINKS and not links_ended:
            links.append(_decode_link(block, start, end))
        elif tag == _DATA and data is None:
            data, links_ended = block[start:end], bool(links)
        else:
            raise DagError(f"dag-pb field with tag {tag:#x} is unknown or out of place")
        if len(links) > LINKS_PER_NODE_MAX:
            raise DagError(f"a dag-pb block has more than {LINKS_PER_NODE_MAX} links")
    return Node(links, data or b"")


def decode_packed(block: bytes) -> PackedLinks | None:
    """Decode a file's node into columns, or return None for a block of another shape, which may still be valid.

    This raises DagError only where `decode` would.
    """
    columns: list[_Run] = []
    at = 0
    while at < len(block) and block[at] == _LINKS:
        run = _equal_links(block, at)
        if run is None or len(columns) == _RUNS_MAX or len(block) > BLOCK_BYTES_MAX:
            return None
        columns.append(run)
        at = run.end
    if not columns or any(run.prefix != columns[0].prefix for run in columns):
        return None
    data = _only_data(block, at)
    if data is None:
        return None
    packed = b"".join(run.cids.tobytes() for run in columns)
    return PackedLinks(packed, columns[0].cids.shape[1], np.concatenate([run.tsizes for run in columns]), data)


def _decode_link(block: bytes, at: int, end: int) -> Link:
    cid = name = tsize = None
    while at < end:
        tag = block[at]
        if tag == _TSIZE and tsize is None:
            tsize, at = varint.decode(block, at + 1)
            continue
        start, at = varint.delimited_field(block, at + 1)
        if tag == _HASH and cid is None:
            cid, cid_end = cids.read(block, start)
            if cid_end != at:
                raise DagError("the CID of a dag-pb link has bytes behind it")
        elif tag == _NAME and name is None:
            name = block[start:at]
        else:
            raise DagError(f"dag-pb link field with tag {tag:#x} is unknown or doubled")
    if cid is None or at != end:
        raise DagError("a dag-pb link has no CID" if cid is None else "a dag-pb link is cut off")
    return Link(cid, name or b"", tsize or 0)


def _equal_links(block: bytes, at: int) -> _Run | None:
    """Return the run of links from `at` on that have the first link's form, or None if that form is unusual."""
    # A link begins with its tag, its length, the tag of its CID, the CID's length, and the CID's first bytes.
    head = bytes(block[at : at + 8])
    if (
        len(head) < 8
        or head[2] != _HASH
        # The usual CIDs are those of version 1 for raw and dag-pb blocks, and those of version 0.
        or (head[3], head[4:6]) not in ((36, b"\x01\x55"), (36, b"\x01\x70"), (34, b"\x12\x20"))
    ):
        return None
    cid_end = 4 + head[3]
    # An empty name of two bytes may follow the CID. Then come the tag of the size, and the size as a varint.
    tsize_at = cid_end + (3 if block[at + cid_end : at + cid_end + 2] == b"\x12\x00" else 1)
    row_bytes = 2 + head[1]
    if head[1] > 0x7F or not 1 <= row_bytes - tsize_at <= 8 or at + row_bytes > len(block):
        return None
    prefix = head[4:8] if head[3] == 36 else head[4:6]
    if len(prefix) == 4 and not prefix.endswith(b"\x12\x20"):
        return None
    found = _run_pattern(head[:4] + prefix, tsize_at > cid_end + 1, row_bytes - tsize_at).match(block, at)
    if found is None:
        return None
    rows = np.frombuffer(block, np.uint8, found.end() - at, at).reshape(-1, row_bytes)
    # The product decodes all varints at once, by giving the seven bits of each byte their weight.
    values = (rows[:, tsize_at:] & 0x7F) @ _VARINT_WEIGHTS[: row_bytes - tsize_at]
    return _Run(prefix, rows[:, 4:cid_end], values, found.end())


@cache  # three kinds of CID, with and without a name, eight lengths
def _run_pattern(head: bytes, has_name: bool, tsize_bytes: int) -> re.Pattern[bytes]:
    """Return the pattern of links that differ only in their digests and in Tsizes of one length."""
    name = rb"\x12\x00" if has_name else b""
    link = rb"%b.{32}%b\x18[\x80-\xff]{%d}[\x00-\x7f]" % (re.escape(head), name, tsize_bytes - 1)
    return re.compile(b"(?:%b)+" % link, re.DOTALL)


def _only_data(block: bytes, at: int) -> bytes | None:
    """Return the Data field if nothing else follows `at`, and otherwise None."""
    if at == len(block):
        return b""
    if block[at] != _DATA:
        return None
    start, end = varint.delimited_field(block, at + 1)
    return block[start:end] if end == len(block) else None
