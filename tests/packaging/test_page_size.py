"""The build notices a library that a Raspberry Pi 5 could not load."""

import runpy
import struct
from pathlib import Path

import pytest

check_alignment = runpy.run_path(str(Path(__file__).parents[2] / "packaging/executable/page_size.py"))[
    "check_alignment"
]
X86_64, AARCH64 = 62, 183


def elf(machine, offset, address, alignment):
    header = struct.pack("<16sHHIQQQIHHH6x", b"\x7fELF\2\1\1", 3, machine, 1, 0, 64, 0, 0, 64, 56, 2)
    note = struct.pack("<IIQQQQQQ", 4, 4, 0, 0, 0, 0, 0, 4)
    return header + note + struct.pack("<IIQQQQQQ", 1, 6, offset, address, 0, 1, 1, alignment)


def test_only_arm64_files_that_need_small_pages_end_the_build(tmp_path):
    files = {
        "aligned": elf(AARCH64, 0x1230, 0x11230, 0x10000),
        "intel": elf(X86_64, 0, 0x1000, 0x1000),
        "shifted": elf(AARCH64, 0x1000, 0x10000, 0x10000),
        "small": elf(AARCH64, 0, 0, 0x1000),
        "text": b"not a program",
    }
    for name, content in files.items():
        (tmp_path / name).write_bytes(content)
    with pytest.raises(SystemExit, match=r"cannot load shifted, small$"):
        check_alignment(tmp_path.iterdir())
