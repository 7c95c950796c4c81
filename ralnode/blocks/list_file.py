"""Reads and writes `block-lists.cache`, the file in which list_cache.py saves the blocks of each content.

The file spares a starting node from reading every interior node. A content's list follows from its root, so it never
becomes stale. The file is a series of frames, each with a checksum, and everything after a bad frame is ignored. It is
never synced, and may be deleted at any time. The functions block.
"""

from __future__ import annotations

import hashlib
import os
import struct
from itertools import accumulate, pairwise
from pathlib import Path
from typing import Final

import numpy as np

from ralnode.engine.blockmap.block_lists import BlockLists

FILE: Final = "block-lists.cache"
_FORMAT: Final = b"ralnode lists 1"
"""The format's name. It goes into each checksum, so that frames of another format count as damaged."""
_HEAD: Final = struct.Struct("<Q16s")
"""A frame's header: the length of its body, and the body's BLAKE2b checksum."""
_COUNTS: Final = struct.Struct("<III")
"""The start of the body: the numbers of files, leaves and interior nodes. The arrays of `_KINDS` follow, and then the
roots.
"""
_KINDS: Final = ("<u4", "<u4", "<u4", "<u4", "<u8", "<u8")
"""The element types of the arrays: first the length of each root, then the arrays of `BlockLists` in their order."""


def encode(lists: BlockLists) -> bytes:
    """Return the lists as one frame."""
    columns = zip((list(map(len, lists.roots)), *lists[1:]), _KINDS, strict=True)
    counts = _COUNTS.pack(len(lists.roots), len(lists.keys), len(lists.interior))
    body = b"".join([counts, *(np.asarray(column, kind).tobytes() for column, kind in columns), *lists.roots])
    return _HEAD.pack(len(body), _checksum(body)) + body


def read_frame(path: Path, start: int) -> tuple[BlockLists, int] | None:
    """Return the lists in the frame at this offset and the offset of its end, or None if there is no valid frame. Raise
    OSError if the file cannot be read.
    """
    with path.open("rb") as file:
        file.seek(start)
        if len(head := file.read(_HEAD.size)) < _HEAD.size:
            return None
        size_bytes, checksum = _HEAD.unpack(head)
        end = start + _HEAD.size + size_bytes
        if end > os.fstat(file.fileno()).st_size or _checksum(body := file.read(size_bytes)) != checksum:
            return None
    files, leaves, interior = _COUNTS.unpack_from(body)
    columns, at = [], _COUNTS.size
    for kind, count in zip(_KINDS, (files, files, files, leaves, leaves, interior), strict=True):
        columns.append(np.frombuffer(body, kind, count, at).astype(np.dtype(kind).type))
        at += columns[-1].nbytes
    roots = [body[begin:stop] for begin, stop in pairwise(accumulate(columns[0].tolist(), initial=at))]
    return BlockLists(roots, *columns[1:]), end


def write_frame(path: Path, start: int, frame: bytes) -> int:
    """Truncate the file at this offset and append the frame. Return the offset of its end. Raise OSError if the file
    cannot be written.
    """
    path.touch(0o600)
    with path.open("r+b") as file:
        start = min(start, os.fstat(file.fileno()).st_size)  # the file may have been deleted
        file.truncate(start)
        file.seek(start)
        file.write(frame)
    return start + len(frame)


def _checksum(body: bytes) -> bytes:
    return hashlib.blake2b(body, digest_size=16, person=_FORMAT).digest()
