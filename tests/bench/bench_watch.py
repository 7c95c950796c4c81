"""Measures a watched folder with real node processes, beside Syncthing's first scan of the same files.

A first scan counts from the start of the process until it is quiet again. By then ralnode has stored a copy of every
file, and Syncthing has indexed them. Nothing leaves the loopback interface.
"""

from __future__ import annotations

import statistics
import tempfile
import time
from functools import partial
from pathlib import Path

from many_files import FILE_BYTES, Node, cost_until, figure, syncthing_scan, warm_cache, write_file
from pairs import Figure, has_programs, options, report, sized

from ralnode.cliapi.process import new_join_code

PHOTO_BYTES = 3_000_000
NEW_FILES = sized(5, 1)
IDLE_SECONDS = sized(60, 0.2)
"""Long enough to include the tasks that run only every 10 to 60 seconds."""
STARTUP_SECONDS = sized(12, 0)
"""By then a node has begun the checks that follow its start."""


def first_scans(top: Path, count: int, file_bytes: int, bar: float | None) -> tuple[Node, list[Figure]]:
    """Make the files, and have both programs scan them in turn."""
    for number in range(count):
        write_file(top, number, file_bytes)
    node = Node(top / "first", new_join_code(), f'sources_dir = "{top / "files"}"')
    warm_cache(top)
    with node.run() as process:
        ours = cost_until(process, partial(node.holds, count, file_bytes))
    what = f"first scan of {count:,} files of {file_bytes:,} B"
    if not has_programs("syncthing"):
        return node, ours.figures(what)
    warm_cache(top)
    theirs = syncthing_scan(top)
    ratio = figure(f"{what}: CPU ÷ Syncthing's", ours.cpu_seconds / theirs.cpu_seconds, "×", bar)
    return node, [*ours.figures(what), *theirs.figures(f"{what}, Syncthing"), ratio]


def daily_use(top: Path, first: Node, count: int) -> list[Figure]:
    """Restart the node, let a second one copy everything, then write single files."""
    second = Node(top / "second", first.code, f'known_peers = ["127.0.0.1:{first.ports.transport}"]')
    cpu, delays = [], []
    with first.run() as watcher:
        watcher.wait_until(partial(first.holds, count))
        time.sleep(STARTUP_SECONDS)
        watcher.wait_until_quiet()
        figures = [figure("restart and rescan: CPU", watcher.cpu_seconds(), "s")]
        figures.append(figure("idle between rescans: CPU", 1000 * watcher.cpu_share(IDLE_SECONDS), "ms/s"))
        with second.run() as peer:
            figures += cost_until(peer, partial(second.holds, count)).figures("a second node copies everything")
            for number in range(count, count + NEW_FILES):
                cpu_before, began = watcher.cpu_seconds(), time.monotonic()
                write_file(top, number, FILE_BYTES)
                peer.wait_until(partial(second.holds, number + 1), 0.2)
                delays.append(time.monotonic() - began)
                watcher.wait_until_quiet()
                cpu.append(watcher.cpu_seconds() - cpu_before)
    for what, values, bar in (("CPU of the watching node", cpu, 0.1), ("until the second node has it", delays, 5)):
        spread = f"{min(values):.2f} to {max(values):.2f}"
        figures.append(figure(f"one new file: {what}", statistics.median(values), "s", bar, spread))
    return figures


def main() -> int:
    parser = options(__doc__)
    parser.add_argument(
        "--files", type=int, default=sized(100_000, 20), help="files of 64 bytes (default: %(default)s)"
    )
    parser.add_argument("--photos", type=int, default=sized(300, 1), help="files of 3 MB (default: %(default)s)")
    arguments, figures = parser.parse_args(), []
    if min(arguments.files, arguments.photos) < 0:
        parser.error("a count cannot be negative; 0 leaves its rows out")
    if arguments.files:
        with tempfile.TemporaryDirectory() as top:
            node, figures = first_scans(Path(top), arguments.files, FILE_BYTES, 1)
            figures += daily_use(Path(top), node, arguments.files)
    if arguments.photos:
        with tempfile.TemporaryDirectory() as top:
            figures += first_scans(Path(top), arguments.photos, PHOTO_BYTES, None)[1]
    return report(figures)


if __name__ == "__main__":
    raise SystemExit(main())
