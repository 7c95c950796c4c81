"""Checks that programs and libraries for arm64 can be loaded by a kernel with large pages.

qemu-user has the 4 KiB pages of its host, so running a program under emulation does not reveal a misalignment.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable
from pathlib import Path

PAGE_BYTES = 16 * 1024  # the Raspberry Pi 5
EM_AARCH64 = (183).to_bytes(2, "little")
PT_LOAD = 1


def is_misaligned(file: Path) -> bool:
    """Tell whether this is an ELF file for arm64 with a segment that is not laid out for pages of `PAGE_BYTES`."""
    with file.open("rb") as stream:
        header = stream.read(64)
        if not header.startswith(b"\x7fELF") or header[18:20] != EM_AARCH64:
            return False
        table_offset, entry_bytes, count = struct.unpack_from("<Q14xHH", header, 32)
        stream.seek(table_offset)
        segments = struct.iter_unpack("<I4xQQ24xQ", stream.read(entry_bytes * count))
    return any(
        kind == PT_LOAD and (alignment < PAGE_BYTES or (address - offset) % PAGE_BYTES)
        for kind, offset, address, alignment in segments
    )


def check_alignment(files: Iterable[Path]) -> None:
    """End the build if one of the files would not load on a Raspberry Pi 5."""
    if names := sorted(file.name for file in files if file.is_file() and is_misaligned(file)):
        raise SystemExit(f"a kernel with pages of {PAGE_BYTES // 1024} KiB cannot load {', '.join(names)}")
