"""The command line: how soon it answers, what a long listing and a file to the node and back cost, and where the time of an add goes.

python tests/bench/bench_cli.py [--pairs 7] [--mib 512] [--entries 200000] [--only listing] [--json]
"""

from __future__ import annotations

import json
import os
import pty
import resource
import shutil
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path

from measured import cpu_seconds
from pairs import Figure, options, report, seconds, sized
from timed_node import SCRIPT, VARIABLE, spent

sys.path.append(str(Path(__file__).parents[1] / "support"))
from pools.spawned_node import LOOPBACK, SpawnedNode

RALNODE = [sys.executable, "-m", "ralnode"]
MIB = 1 << 20
PARTS = ("startup", "listing", "streaming")
ADD, COPY = "the whole add", "cp + sync"


def quiet(arguments: list[str], **options: object) -> None:
    subprocess.run(arguments, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, check=False, **options)  # type: ignore[call-overload]


def with_cpu(command: Callable[[], object]) -> list[float]:
    """Return the seconds on the clock and of CPU that a command takes."""
    before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
    return [seconds(command), sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before]


def on_terminal(arguments: list[str]) -> None:
    """As `quiet`, but the program believes that somebody watches, and is as colourful as it gets."""
    child, descriptor = pty.fork()
    if child == 0:
        os.execv(arguments[0], arguments)
    try:
        while os.read(descriptor, 65536):
            pass
    except OSError:  # how a pseudo-terminal says that the other side has closed
        pass
    os.close(descriptor)
    os.waitpid(child, 0)


def startup(pairs: int) -> list[Figure]:
    """Each against the interpreter alone, in turn."""
    nothing = [sys.executable, "-c", "pass"]
    lines: dict[str, tuple[Callable[[], None], float | None]] = {
        "ralnode --help, printed": (lambda: quiet([*RALNODE, "--help"]), 0.5),
        "ralnode --help, on a terminal": (lambda: on_terminal([*RALNODE, "--help"]), 0.5),
        "ralnode add --help": (lambda: quiet([*RALNODE, "add", "--help"]), None),
        "ralnode ls without a node": (lambda: quiet([*RALNODE, "ls", "--socket", "/nowhere"]), None),
    }
    figures = []
    for what, (line, bar) in lines.items():
        line(), quiet(nothing)
        timed = [(seconds(line), seconds(lambda: quiet(nothing))) for _ in range(pairs)]
        ratio = statistics.median(ours / bare for ours, bare in timed)
        value = statistics.median(ours for ours, _ in timed)
        figures.append(Figure(what, value, "s", bar, at_least=False, detail=f"{ratio:.1f} × `python -c pass`"))
    return figures


class Node(SpawnedNode):
    """One `ralnode run` with nobody else."""

    def __init__(self, folder: Path) -> None:
        arguments = ["run", "--data", str(folder / "d"), "--capacity", sized("60GB", "500MB"), *LOOPBACK]
        env = {"RALNODE_CONFIG": "", VARIABLE: str(folder / "sums")}
        super().__init__([sys.executable, SCRIPT], folder, *arguments, env=env)

    def do(self, *arguments: str) -> dict[str, object]:
        done = subprocess.run(
            [*RALNODE, *arguments, "--json"], env=self.environment(), capture_output=True, text=True, check=True
        )
        return dict(json.loads(done.stdout or "{}"))

    def add(self, file: Path) -> dict[str, list[float]]:
        """Return the seconds on the clock and of CPU of the whole add, and of its steps, which overlap."""
        pid, sums = self.process.pid, Path(self.env[VARIABLE])
        spent(pid, sums)
        before = cpu_seconds(pid)
        clock, command = with_cpu(lambda: self.do("add", str(file)))
        node, steps = cpu_seconds(pid) - before, spent(pid, sums)
        rest = node - sum(cpu for _, cpu in steps.values())
        return {ADD: [clock, command + node], **steps, "event loop and socket": [rest, rest]}


def streaming(mib: int, pairs: int) -> list[Figure]:
    """A file to the node (durable) against `cp` and `sync`; and back against `cp`."""
    folder = Path(tempfile.mkdtemp(prefix="ral-", dir="/tmp"))
    node = Node(folder).start()
    adds, gets, turns = [], [], []
    try:
        for number in range(pairs + 1):
            file, copy, back = folder / f"f{number}", folder / "copy", folder / "back"
            with file.open("wb") as out:
                for _ in range(mib):
                    out.write(os.urandom(MIB))
            os.sync()
            turn = node.add(file)
            turn[COPY] = with_cpu(partial(quiet, ["sh", "-c", f"cp {file} {copy} && sync {copy}"]))
            back.write_bytes(os.urandom(1))
            turn["the command, for one byte"] = with_cpu(partial(node.do, "add", str(back), "--replace"))
            back.unlink(), copy.unlink()
            ours, theirs = turn[ADD][0], turn[COPY][0]
            got = seconds(lambda file=file, back=back: node.do("get", file.name, "-o", str(back)))  # type: ignore[misc]
            copied = seconds(lambda file=file, copy=copy: quiet(["cp", str(file), str(copy)]))  # type: ignore[misc]
            if number:  # the first pair is the warm-up
                turns.append(turn)
                adds.append((theirs / ours, mib / ours))
                gets.append((copied / got, mib / got))
            node.do("rm", "--yes", file.name)
            for path in (file, copy, back):
                path.unlink(missing_ok=True)
    finally:
        node.end()
        shutil.rmtree(folder, ignore_errors=True)
    made = []
    for what, rows in ((f"ralnode add, {mib} MiB, durable ÷ cp + sync", adds), (f"ralnode get, {mib} MiB ÷ cp", gets)):
        ratio, speed = (statistics.median(column) for column in zip(*rows, strict=True))
        made.append(Figure(what, ratio, "×", None, at_least=True, detail=f"{speed:.0f} MiB/s"))
    for step in turns[0]:
        clock, cpu = (statistics.median(turn[step][at] for turn in turns) for at in (0, 1))
        made.append(
            Figure(f"{mib} MiB, {step}: CPU", cpu, "s", None, at_least=False, detail=f"{clock:.2f} s on the clock")
        )
    return made


def listing(entry_count: int, pairs: int) -> list[Figure]:
    """Compare the CPU of `ls` with that of `ls --json`, each with the node's share, for one large folder."""
    with tempfile.TemporaryDirectory(prefix="ral-", dir="/tmp") as folder:
        (many := Path(folder, "many")).mkdir()
        for number in range(entry_count):
            (many / f"photo {number}.jpg").write_bytes(os.urandom(64))
        node = Node(Path(folder)).start()
        line = [*RALNODE, "--socket", str(node.socket), "ls", "many"]

        def cpu_of(run: Callable[[], object]) -> float:
            before = cpu_seconds(node.process.pid)
            return with_cpu(run)[1] + cpu_seconds(node.process.pid) - before

        piped = partial(subprocess.run, stdout=subprocess.DEVNULL, check=True)
        runs = partial(piped, [*line, "--json"]), partial(piped, line), partial(on_terminal, line)
        try:
            node.do("add", str(many))
            turns = [[cpu_of(run) for run in runs] for _ in range(pairs)]
        finally:
            node.end()
    medians = [statistics.median(column) for column in zip(*turns, strict=True)]
    return [
        Figure(
            f"ls of {entry_count:,} entries, {where}: CPU ÷ ls --json", statistics.median(turn[at] / turn[0] for turn in turns),
            "×", 2, at_least=False, detail=f"{medians[at]:.2f} s against {medians[0]:.2f} s",
        )
        for at, where in ((1, "printed"), (2, "on a terminal"))
    ]  # fmt: skip


def main() -> int:
    parser = options(__doc__)
    parser.add_argument("--pairs", type=int, default=sized(7, 1))
    parser.add_argument("--mib", type=int, default=sized(512, 4))
    parser.add_argument("--entries", type=int, default=sized(20_000, 60), help="of the folder that is listed")
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS)
    arguments = parser.parse_args()
    parts = {
        "startup": partial(startup, arguments.pairs),
        "listing": partial(listing, arguments.entries, min(3, arguments.pairs)),
        "streaming": partial(streaming, arguments.mib, min(5, arguments.pairs)),
    }
    return report([figure for name in arguments.only for figure in parts[name]()])


if __name__ == "__main__":
    raise SystemExit(main())
