"""Measures one `ralnode add` of many tiny files to one real node, and checks that the node lists them all.

The command and the node count from the start of the command until the node is quiet again. Syncthing counts from its
start until it is quiet after its first scan of the same files.
"""

from __future__ import annotations

import os
import subprocess
import tempfile
import time
from pathlib import Path

from many_files import FILE_BYTES, FILES_PER_FOLDER, Cost, Node, figure, syncthing_scan, write_file
from pairs import Figure, has_programs, options, report, sized

from ralnode.cliapi.process import new_join_code


def run_command(node: Node, *arguments: str) -> Cost:
    """Run the command line against a node, and return what that process has cost."""
    began = time.monotonic()
    with subprocess.Popen(**node.invocation(*arguments), stdout=subprocess.DEVNULL) as process:
        _, status, usage = os.wait4(process.pid, 0)
    if status:
        raise SystemExit(f"ralnode {arguments[0]} has failed")
    return Cost(usage.ru_utime + usage.ru_stime, time.monotonic() - began, usage.ru_maxrss / 1024)


def check_listed(node: Node, count: int) -> None:
    """Exit unless the node lists exactly the files that were written, and has a copy of each."""
    for first in range(0, count, FILES_PER_FOLDER):
        folder = f"Camera/{first // FILES_PER_FOLDER:04}"
        listed = [Path(entry["path"]).name for entry in node.client.command("list", {"path": folder})["entries"]]
        if listed != [f"IMG_{number:07}.jpg" for number in range(first, min(count, first + FILES_PER_FOLDER))]:
            raise SystemExit(f"{folder} does not list the files that were added, but {listed[:3]}…")
    if not node.holds(count):
        raise SystemExit(f"the node does not hold {count:,} files")


def measure(top: Path, count: int, *, with_syncthing: bool) -> list[Figure]:
    for number in range(count):
        write_file(top, number, FILE_BYTES)
    node, title = Node(top / "node", new_join_code(), ""), f"{count:,} tiny files"
    with node.run() as process:
        process.wait_until(lambda: node.status() is not None)
        process.wait_until_quiet()
        before_seconds, before_mib = process.cpu_seconds(), process.written_mib()
        command = run_command(node, "add", str(top / "files" / "Camera"))
        process.wait_until_quiet()
        node_seconds = process.cpu_seconds() - before_seconds
        figures = [
            *command.figures(f"{title}: the command"),
            figure(f"{title}: the node: CPU", node_seconds, "s"),
            figure(f"{title}: the node: peak memory", process.peak_mib(), "MiB"),
            figure(f"{title}: the node: written", process.written_mib() - before_mib, "MiB"),
        ]
        check_listed(node, count)
    if with_syncthing and has_programs("syncthing"):
        scan = syncthing_scan(top)
        ratio = (command.cpu_seconds + node_seconds) / scan.cpu_seconds
        figures += scan.figures(f"{title}: Syncthing's first scan")
        figures.append(figure(f"{title}: CPU of command and node ÷ Syncthing's", ratio, "×", 1))
    return figures


def main() -> int:
    parser = options(__doc__)
    parser.add_argument("--files", type=int, default=sized(100_000, 20), help="the number of files")
    parser.add_argument("--alone", action="store_true", help="do not run Syncthing")
    given = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="ral-") as top:
        return report(measure(Path(top), given.files, with_syncthing=not given.alone))


if __name__ == "__main__":
    raise SystemExit(main())
