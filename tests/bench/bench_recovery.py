"""The recovery script of docs/format.md over the data folders of three nodes: CPU time and peak memory, at a size and a tenth of it.

Needs twice the size free in the temporary folder.
"""

from __future__ import annotations

import hashlib
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from pairs import Figure, options, report, sized

from ralnode.api.limits import KIB, MIB
from ralnode.dag.profile import Profile

sys.path.insert(0, str(Path(__file__).parents[1] / "support"))
from disks.pulled_disks import Disks, Run, recover

SHAPES = {
    "one file, 1 MiB blocks": (MIB, None),
    "one file, 4 KiB blocks": (4 * KIB, None),
    "files of 32 KiB": (32 * KIB, 1),
}
"""Bytes of a block, and blocks of a file."""


def measure(size_bytes: int, chunk_bytes: int, chunks_per_file: int | None) -> Run:
    count, noise = size_bytes // chunk_bytes, hashlib.shake_128().digest(chunk_bytes - 8)
    step, profile = chunks_per_file or count, Profile("bench", chunk_bytes=chunk_bytes, max_links=1024)

    def chunks(start: int) -> Iterator[bytes]:
        return (number.to_bytes(8) + noise for number in range(start, start + step))

    paths = {start: f"{start // 1000}/{start}" for start in range(0, count, step)}
    with tempfile.TemporaryDirectory(prefix="ral-recovery-") as folder:
        disks, target = Disks(Path(folder), 3), Path(folder, "out")
        for start, path in paths.items():
            disks.add(path, chunks(start), profile)
        disks.close()
        run = recover(target, *disks.folders)
        assert (run.exit_code, run.out, run.err) == (0, "", ""), run
        for start, path in paths.items():
            with (target / path).open("rb") as file:
                assert all(file.read(chunk_bytes) == chunk for chunk in chunks(start)) and not file.read(1), path
    return run


def main() -> int:
    parser = options(__doc__)
    parser.add_argument("--mib", type=int, default=sized(4096, 10), help="of content")
    size_mib = parser.parse_args().mib
    figures = []
    for shape, sizes in SHAPES.items():
        tenth, whole = measure(size_mib * MIB // 10, *sizes), measure(size_mib * MIB, *sizes)
        seconds = f"{whole.cpu_seconds:.1f} s against {tenth.cpu_seconds:.1f} s"
        megabytes = f"a tenth: {tenth.peak_bytes / 1e6:.0f} MB"
        figures += [
            Figure(
                f"recovery, {shape}: CPU against a tenth",
                whole.cpu_seconds / tenth.cpu_seconds,
                "×",
                15,
                False,
                seconds,
            ),
            Figure(f"recovery, {shape}: peak memory", whole.peak_bytes / 1e6, "MB", 200, False, megabytes),
        ]
    return report(figures)


if __name__ == "__main__":
    raise SystemExit(main())
