"""Notices a disk that has failed or gone while nobody reads from it."""

from __future__ import annotations

import errno
import os
from itertools import islice
from pathlib import Path
from typing import Final

from ralnode_storage_sqlite.disk import Disk

_SEGMENTS_MAX: Final = 3
"""One bad sector is not a bad disk."""
_GONE: Final = frozenset({errno.EIO, errno.ENXIO, errno.ENODEV, errno.ESTALE, errno.ENOTCONN, errno.EUCLEAN})


def probe_reads(disk: Disk, folder: Path) -> str:
    """Return why no segment can be read, or "". It reads the same cached byte each time, so a sleeping disk sleeps on."""
    reason = ""
    try:
        with os.scandir(folder) as found:
            paths = list(islice((Path(each.path) for each in found if each.name.endswith(".car")), _SEGMENTS_MAX))
    except OSError as error:
        return _reason(error) if error.errno in _GONE or error.errno == errno.ENOENT else ""
    for path in paths:
        try:
            descriptor = disk.open_to_read(path)
            try:
                disk.read(descriptor, 1, 0)
            finally:
                disk.close(descriptor)
        except OSError as error:
            reason = _reason(error) if error.errno in _GONE else reason
        else:
            return ""
    return reason


def _reason(error: OSError) -> str:
    return f"segments: {error.strerror}"
