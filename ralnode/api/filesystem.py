"""Which file system a path is on. What follows from that is up to the caller."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Final

MOUNTS: Final = Path("/proc/self/mounts")


def file_system_type(path: Path) -> str:
    """Return the kernel's name for the file system of `path`, which need not exist; empty if that is unknown."""
    try:
        lines = MOUNTS.read_bytes().splitlines()
    except OSError:
        return ""
    place, found, depth = path.resolve(), "", 0
    for line in lines:
        _, escaped, kind, *_ = line.split(b" ")
        point = Path(os.fsdecode(re.sub(rb"\\([0-7]{3})", lambda octal: bytes([int(octal[1], 8)]), escaped)))
        if place.is_relative_to(point) and len(point.parts) >= depth:  # a later mount hides one at the same folder
            found, depth = os.fsdecode(kind), len(point.parts)
    return found
