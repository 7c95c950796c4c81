"""Writes files with holes in place of blocks of zeros, so that a restored disk image takes no more space than the
original. download_writer.py writes all file content through this module.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator
from typing import Final

_BLOCK_BYTES: Final = 4096
_ZEROS: Final = bytes(_BLOCK_BYTES)
_CANNOT_EXTEND: Final = (errno.EPERM, errno.EACCES, errno.ENOTSUP, errno.ENOSYS, errno.EINVAL)
"""The errors with which some FUSE and network file systems refuse to lengthen a file by truncation."""


def append_sparse(descriptor: int, data: bytes) -> None:
    """Append to a file whose position is at its end, and leave the position at the new end. Raises OSError."""
    offset, view = os.lseek(descriptor, 0, os.SEEK_CUR), memoryview(data)
    for start, end, is_zero in _runs(data, offset):
        if not (is_zero and _extend(descriptor, offset + end)):
            while start < end:
                start += os.write(descriptor, view[start:end])


def _runs(data: bytes, offset: int) -> Iterator[tuple[int, int, bool]]:
    """Split data that goes to `offset` at the file's block boundaries. Yield each run's start and end, and whether it is zeros."""
    run_start, start, is_run_zero = 0, 0, False
    for end in (*range(_BLOCK_BYTES - offset % _BLOCK_BYTES, len(data), _BLOCK_BYTES), len(data)):
        is_zero = data.startswith(_ZEROS[: end - start], start)
        if start and is_zero != is_run_zero:
            yield run_start, start, is_run_zero
            run_start = start
        start, is_run_zero = end, is_zero
    yield run_start, len(data), is_run_zero


def _extend(descriptor: int, size_bytes: int) -> bool:
    """Lengthen the file with a hole. Return False if its file system cannot."""
    try:
        os.ftruncate(descriptor, size_bytes)
    except OSError as error:
        if error.errno not in _CANNOT_EXTEND:
            raise
        return False
    os.lseek(descriptor, size_bytes, os.SEEK_SET)
    return True
