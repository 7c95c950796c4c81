"""Calls `copy_file_range`, which the `os` module of some builds of Python lacks.

As a program, it copies one file to another, prints a line, and closes the copy when its input ends.
"""

import ctypes
import os
import sys
from pathlib import Path

_call = ctypes.CDLL(None, use_errno=True).copy_file_range
_call.restype = ctypes.c_ssize_t


def copy_range(source, target, size_bytes=1 << 42, source_offset=0, offset=0):
    """Copy a range between two open files, up to the end of the source."""
    read_at, written_at = (ctypes.byref(ctypes.c_int64(each)) for each in (source_offset, offset))
    while count := _call(source.fileno(), read_at, target.fileno(), written_at, ctypes.c_size_t(size_bytes), 0):
        if count < 0:
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
        size_bytes -= count


if __name__ == "__main__":
    with Path(sys.argv[2]).open("wb") as copy:
        with Path(sys.argv[1]).open("rb") as original:
            copy_range(original, copy)
        print("copied", flush=True)
        sys.stdin.read()
