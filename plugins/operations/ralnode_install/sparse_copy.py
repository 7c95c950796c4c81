"""Copies files without filling their holes, for relocation.py. The store punches deleted blocks out of its segments, so
a plain copy could be much larger than the original.
"""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Iterator
from pathlib import Path

from ralnode.api.limits import MIB


def copy_sparse(source: Path, target: Path) -> None:
    """Copy a file to a new one with the same holes, permissions and times, and fsync it. Raises OSError."""
    with open(source, "rb", opener=open_no_follow) as reader, open(target, "xb", opener=open_no_follow) as writer:
        found = os.fstat(reader.fileno())
        for offset, end in _data_ranges(reader.fileno()):
            writer.seek(offset)
            while offset < end:
                piece = os.pread(reader.fileno(), min(MIB, end - offset), offset)
                if not piece:
                    raise OSError(errno.EIO, "it shrank while it was copied", str(source))
                offset += writer.write(piece)
        writer.truncate(found.st_size)
        writer.flush()
        os.fchmod(writer.fileno(), stat.S_IMODE(found.st_mode) & 0o777)
        os.utime(writer.fileno(), ns=(found.st_atime_ns, found.st_mtime_ns))
        os.fsync(writer.fileno())


def data_bytes(path: Path) -> int:
    """Return the bytes that a sparse copy of a file takes. `st_blocks` would be too low if the source's file system
    compresses.
    """
    with open(path, "rb", opener=open_no_follow) as file:
        return sum(end - start for start, end in _data_ranges(file.fileno()))


def open_no_follow(path: str, flags: int) -> int:
    """Open a file unless it is a symbolic link. Pass this function to `open` as its `opener`."""
    return os.open(path, flags | os.O_NOFOLLOW, 0o600)


def _data_ranges(descriptor: int) -> Iterator[tuple[int, int]]:
    """Yield the start and end offset of each part of a file that is not a hole."""
    end = 0
    while True:
        try:
            start = os.lseek(descriptor, end, os.SEEK_DATA)
        except OSError as error:
            if error.errno == errno.ENXIO:  # only a hole is left
                return
            raise
        end = os.lseek(descriptor, start, os.SEEK_HOLE)
        yield start, end
