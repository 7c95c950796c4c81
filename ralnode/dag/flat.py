"""A fast path that lists the leaves of the commonest kind of file: one root block that links to raw leaves.

It slices the keys out of the root at fixed offsets, and proves them right by encoding the block again. Other files need
the general walk in walk.py.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Final

from ralnode.api.limits import BLOCK_BYTES_MAX
from ralnode.dag import cid as cids
from ralnode.dag import pb, varint

_CID_BYTES: Final = 36
_RAW_PREFIX: Final = cids.raw_key(bytes(32))[:4]
_FIRST_TSIZE_AT: Final = 4 + _CID_BYTES + 3
"""The offset of the first link's size. Before it come two tags with lengths, the CID, the empty name and a tag."""


def flat_leaves(block: bytes, leaf_count: int, size_bytes: int) -> tuple[list[bytes], int] | None:
    """Return the keys of a file's leaves, and the size of each leaf but the last, which may be smaller.

    Return None unless the block is exactly what `FileBuilder` makes of `leaf_count` raw SHA-256 leaves of this total
    size.
    """
    if leaf_count < 2 or len(block) < leaf_count * _FIRST_TSIZE_AT + leaf_count:
        return None
    try:
        chunk_bytes, _ = varint.decode(block, _FIRST_TSIZE_AT)
    except ValueError:
        return None
    last_bytes = size_bytes - (leaf_count - 1) * chunk_bytes
    if not 0 < last_bytes <= chunk_bytes <= BLOCK_BYTES_MAX:
        return None
    (before, behind, size), (last_before, last_behind, last_size) = _parts(chunk_bytes), _parts(last_bytes)
    width = len(before) + _CID_BYTES + len(behind)
    keys = [block[at : at + _CID_BYTES] for at in range(len(before), leaf_count * width, width)]
    data = b"".join((b"\x08\x02\x18", varint.encode(size_bytes), size * (leaf_count - 1), last_size))
    links = (before, (behind + before).join(keys[:-1]), behind, last_before, keys[-1], last_behind)
    are_raw = all(
        block[len(before) + at :: width][:leaf_count].count(byte) == leaf_count for at, byte in enumerate(_RAW_PREFIX)
    )
    is_flat = are_raw and block == b"".join((*links, b"\x0a", varint.encode(len(data)), data))
    return (keys, chunk_bytes) if is_flat else None


@lru_cache(maxsize=64)
def _parts(size_bytes: int) -> tuple[bytes, bytes, bytes]:
    """Return what stands before and behind the CID in the link to a leaf of this size, and its entry in `blocksizes`."""
    return *pb.around_cid(_CID_BYTES, size_bytes), b"\x20" + varint.encode(size_bytes)
