"""Holds a benchmark's node to the `MemoryMax` of the service, in a cgroup of its own."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

UNIT = Path(__file__).parents[2] / "systemd" / "ralnode.service"


@contextmanager
def limited_cgroup(parent: Path, name: str) -> Iterator[Path]:
    """Create a cgroup with the service's limit, and yield the file that takes its processes. They must end first."""
    (limit,) = re.findall(r"^MemoryMax=(.+)$", UNIT.read_text(), re.MULTILINE)
    group = parent / f"ralnode-bench-{os.getpid()}-{name}"
    group.mkdir()
    try:
        settings = [*group.glob("memory.max"), *group.glob("memory.limit_in_bytes")]  # of cgroup versions 2 and 1
        if not settings:
            raise SystemExit(f"{parent} is not a cgroup that can limit the memory of its children")
        settings[0].write_text(limit)
        yield group / "cgroup.procs"
    finally:
        group.rmdir()


def drop_page_cache(folder: Path) -> None:
    """Make the kernel forget these files. Pages that another process has cached would not count against the limit."""
    for path in filter(Path.is_file, folder.rglob("*")):
        with path.open("rb") as file:
            os.fdatasync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
