"""The newest version of glibc that any of the files given asks for: `glibc_floor.py FILE...` prints e.g. 2.35.

Read from the names of symbol versions in the ELF files themselves (GLIBC_2.35), so no tool is needed.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Iterable
from pathlib import Path

VERSION = re.compile(rb"\0GLIBC_2\.(\d+)(?:\.\d+)*(?=\0)")
RELATIVE_RELOCATIONS = b"\0GLIBC_ABI_DT_RELR\0"  # a way of linking that glibc 2.36 brought
PROMISED_MINOR = 35  # Ubuntu 22.04
RELEASE_HOST_MINOR = 36  # Debian 12; on a newer system Python itself needs more than is promised


def needed_minor(file: Path) -> int:
    """Return N if the file needs glibc 2.N, and 0 if it needs none."""
    data = file.read_bytes()
    if not data.startswith(b"\x7fELF"):
        return 0
    return max([36 if RELATIVE_RELOCATIONS in data else 0, *map(int, VERSION.findall(data))])


def floor(files: Iterable[Path]) -> str:
    """Return the oldest glibc that all files run with. Raises ValueError if none needs glibc."""
    return f"2.{max(filter(None, map(needed_minor, files)))}"


def checked_floor(files: list[Path], host_glibc: str) -> str:
    """Return the floor. If it is above the promised one, end the build; or only warn, on a host too new to keep it."""
    found = floor(files)
    if names := sorted(file.name for file in files if needed_minor(file) > PROMISED_MINOR):
        text = f"the executable needs glibc {found} instead of 2.{PROMISED_MINOR}, because of {', '.join(names)}"
        if int(host_glibc.split(".")[1]) <= RELEASE_HOST_MINOR:
            raise SystemExit(text)
        print(f"warning: {text}. For older systems, build it on Debian 12", file=sys.stderr)
    return found


if __name__ == "__main__":
    print(floor(map(Path, sys.argv[1:])))
