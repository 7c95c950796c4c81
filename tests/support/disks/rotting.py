"""Damages a stored block as a disk does, so that its store cannot tell from the segment's stamp."""

import os

import pytest


def rot(data_folder, block):
    """Flip a byte of a stored block, and restore the modification time."""
    for segment in (data_folder / "segments").glob("*.car"):
        if (offset := segment.read_bytes().find(block)) >= 0:
            before = segment.stat()
            with segment.open("r+b") as file:
                file.seek(offset + len(block) // 2)
                file.write(bytes([block[len(block) // 2] ^ 1]))
            os.utime(segment, ns=(before.st_atime_ns, before.st_mtime_ns))
            return
    pytest.fail("the block is in no segment")
