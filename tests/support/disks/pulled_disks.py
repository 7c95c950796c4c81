"""Data folders of any size, written without a node, and a run of the recovery script in docs/format.md over them."""

from __future__ import annotations

import os
import re
import sqlite3
import subprocess
import sys
from collections.abc import Iterable
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from ralnode.api import Block
from ralnode.dag.build import FileBuilder, make_leaf
from ralnode.dag.profile import Profile
from ralnode_storage_sqlite import carfile

PAGE = Path(__file__).parents[3] / "ralnode" / "docs" / "format.md"
SEGMENT_BYTES = 1 << 30
_MEASURED = """
import atexit, runpy, sys, time
figures, sys.argv = sys.argv[1], sys.argv[2:]
peak = lambda: next(line.split()[1] for line in open("/proc/self/status") if line.startswith("VmHWM"))
read = lambda: open("/proc/self/io").read().split()[1]
atexit.register(lambda: open(figures, "w").write(f"{time.process_time()} {peak()} {read()}"))
runpy.run_path(sys.argv[0], run_name="__main__")
"""
"""The peak in `rusage` would include the parent's memory at the fork."""


def code(language: str) -> str:
    """Return the page's one block of code in this language."""
    (text,) = re.findall(rf"```{language}\n(.*?)```", PAGE.read_text(), re.DOTALL)
    return str(text)


@dataclass(frozen=True)
class Run:
    exit_code: int
    out: str
    err: str
    cpu_seconds: float
    peak_bytes: int
    read_bytes: int


def recover(target: Path, *folders: Path) -> Run:
    """Run the script with nothing of this environment, ralnode least of all."""
    script, figures = target.with_name("read.py"), target.with_name("figures")
    script.write_text(code("python"))
    done = subprocess.run(
        [sys.executable, "-I", "-S", "-c", _MEASURED, figures, script, target, *folders],
        capture_output=True, text=True, check=False, env={"PATH": os.environ["PATH"]},
    )  # fmt: skip
    seconds, peak_kib, read_bytes = figures.read_text().split()
    return Run(done.returncode, done.stdout, done.stderr, float(seconds), int(peak_kib) * 1024, int(read_bytes))


class Disks:
    """Several data folders that get the blocks in turn, one copy each. All have the same names."""

    def __init__(self, place: Path, count: int) -> None:
        self.folders = [place / f"disk{number}" for number in range(count)]
        for folder in self.folders:
            (folder / "segments").mkdir(parents=True)
        self._segments = [_new_segment(folder) for folder in self.folders]
        self._block_count = 0
        self._rows: list[tuple[str, str, int, bytes]] = []

    def store(self, blocks: Iterable[Block]) -> None:
        for block in blocks:
            turn = self._block_count % len(self.folders)
            self._block_count += 1
            if self._segments[turn].tell() >= SEGMENT_BYTES:
                self._segments[turn].close()
                self._segments[turn] = _new_segment(self.folders[turn])
            self._segments[turn].write(carfile.head(block.key, len(block.data)) + block.data)

    def name(self, path: str, root: bytes, kind: int = 1) -> None:
        parent, _, name = path.rpartition("/")
        self._rows.append((parent, name, kind, root))

    def add(self, path: str, chunks: Iterable[bytes], profile: Profile) -> None:
        builder = FileBuilder(profile)
        for chunk in chunks:
            leaf, block = make_leaf(profile, chunk)
            self.store([block, *builder.add(leaf)])
        built, rest = builder.finish()
        self.store(rest)
        self.name(path, built.cid)

    def close(self) -> None:
        for folder, segment in zip(self.folders, self._segments, strict=True):
            segment.close()
            with closing(sqlite3.connect(folder / "names.db")) as db, db:
                db.execute("CREATE TABLE rows(parent, shown, kind, root, facts DEFAULT x'', born DEFAULT 0)")
                db.executemany("INSERT INTO rows(parent, shown, kind, root) VALUES(?, ?, ?, ?)", self._rows)


def _new_segment(folder: Path) -> BinaryIO:
    segments = folder / "segments"
    file = (segments / f"{len(list(segments.iterdir())) + 1:06}.car").open("wb")
    file.write(carfile.HEADER)
    return file
