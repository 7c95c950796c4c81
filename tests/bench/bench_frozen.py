"""The frozen executables: how large, how soon they answer, how soon a node is READY, against this environment's Python.

python tests/bench/bench_frozen.py [--pairs 7] [--json]; RALNODE_DIST names another folder than dist/. All runs are warm.
"""

from __future__ import annotations

import os
import resource
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from pairs import IS_SMALL, Figure, leave_out, options, report, sized

sys.path.append(str(Path(__file__).parents[1] / "support"))
from pools.spawned_node import LOOPBACK, SpawnedNode

DIST = Path(os.environ.get("RALNODE_DIST", Path(__file__).parents[2] / "dist")).absolute()
FOLDER, ONE_FILE = DIST / "ralnode-dir", DIST / "ralnode"
SOURCE = [sys.executable, "-m", "ralnode"]
MB = 1_000_000
READY_SECONDS_MAX = 60

Timed = Callable[[list[str]], tuple[float, float]]
"""Seconds on the clock, and of processor time."""


def processor_seconds() -> float:
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


def version(program: list[str]) -> tuple[float, float]:
    used, begun = processor_seconds(), time.perf_counter()
    subprocess.run([*program, "--version"], stdout=subprocess.DEVNULL, check=True)
    return time.perf_counter() - begun, processor_seconds() - used


@contextmanager
def running(program: list[str]) -> Iterator[tuple[Path, float]]:
    """A first start with a new data folder: that folder, and the seconds until READY."""
    folder = Path(tempfile.mkdtemp(prefix="ral-", dir="/tmp"))
    arguments = ["run", *LOOPBACK, "--data", str(folder / "d"), "--capacity", "500MB"]
    env = {"NOTIFY_SOCKET": str(folder / "n"), "RALNODE_SOCKET": str(folder / "ralnode.sock")}
    node = SpawnedNode(program, folder, *arguments, env=env)
    node.configure("[gateway.ipfs]\nport = 0\n")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(str(folder / "n"))
        systemd.settimeout(READY_SECONDS_MAX)
        begun = time.perf_counter()
        node.launch()
        try:
            while b"READY=1" not in systemd.recv(4096):
                pass
            yield folder, time.perf_counter() - begun
        finally:
            node.end()
            shutil.rmtree(folder, ignore_errors=True)


def ready(program: list[str]) -> tuple[float, float]:
    """The processor time is that of the whole run, with its end."""
    used = processor_seconds()
    with running(program) as (_, seconds):
        pass
    return seconds, processor_seconds() - used


def status(pairs: int) -> Figure:
    """From the folder, which is what `install` and the package put in place. It finds the node as there: after reading the settings."""

    def once(program: list[str], folder: Path) -> float:
        environ = {"HOME": str(folder), "RALNODE_CONFIG": str(folder / "ralnode.toml"), "RALNODE_DATA_DIR": str(folder)}
        used = processor_seconds()
        subprocess.run([*program, "status"], env=environ, stdout=subprocess.DEVNULL, check=True)
        return processor_seconds() - used

    installed = [str(FOLDER / "ralnode")]
    with running(installed) as (folder, _):
        rows = [(once(installed, folder), once(SOURCE, folder)) for _ in range(pairs + 1)][1:]
    ours, source = (statistics.median(column) for column in zip(*rows, strict=True))
    return Figure("status, onedir: CPU", ours, "s", 0.25, at_least=False, detail=f"{source:.2f} s from the source")


def figures(timed: Timed, what: str, bars: dict[str, float], pairs: int) -> list[Figure]:
    """Each kind of executable in turn with the source, after one warm-up."""
    programs = {"onedir": [str(FOLDER / "ralnode")], "onefile": [str(ONE_FILE)]}
    made = []
    for kind, bar in bars.items():
        if not IS_SMALL:
            timed(programs[kind]), timed(SOURCE)
        rows = [(timed(programs[kind]), timed(SOURCE)) for _ in range(pairs)]
        seconds = statistics.median(ours[0] for ours, _ in rows)
        ratio = statistics.median(ours[0] / theirs[0] for ours, theirs in rows)
        processor = statistics.median(ours[1] for ours, _ in rows)
        best = min(ours[0] for ours, _ in rows)
        detail = f"{ratio:.2f} × the source; least {best:.2f} s; {processor:.2f} s of processor"
        made.append(Figure(f"{what}, {kind}", seconds, "s", bar, at_least=False, detail=detail))
    return made


def sizes() -> list[Figure]:
    folder = sum(path.lstat().st_size for path in FOLDER.rglob("*") if not path.is_dir())
    return [
        Figure("size, onedir", folder / MB, "MB", 90, at_least=False),
        Figure("size, onefile", ONE_FILE.stat().st_size / MB, "MB", 45, at_least=False),
    ]


def main() -> int:
    parser = options(__doc__)
    parser.add_argument("--pairs", type=int, default=sized(7, 1))
    arguments = parser.parse_args()
    if not (FOLDER.exists() and ONE_FILE.exists()):
        leave_out("the executables, which `sh packaging/build` makes")
        return report([])
    return report(
        [
            *sizes(),
            *figures(version, "--version, warm", {"onedir": 0.3, "onefile": 0.9}, arguments.pairs),
            status(arguments.pairs),
            *figures(ready, "first `run` to READY", {"onedir": 1.5, "onefile": 1.5}, arguments.pairs),
        ]
    )


if __name__ == "__main__":
    raise SystemExit(main())
