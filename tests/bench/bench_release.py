"""Adding and S3 beside the previous release, in turn: one node of each, on the same disk.

    python tests/bench/bench_release.py [--factor 1] [--pairs 5] [--json]

Ratios above 1 mean that this checkout is faster. CPU seconds are those of the node and the command line together; they
hold on a loaded machine, where wall seconds do not. `--factor` scales all sizes and counts.
"""

import os
import resource
import shutil
import statistics
import sys
import time
from collections import defaultdict
from functools import partial
from pathlib import Path

from pairs import IS_SMALL, Figure, options, report, sized

sys.path.insert(0, str(Path(__file__).parents[1] / "support"))

from interop_gateways import is_open
from releases import RELEASES, Pool, release, write_tree
from s3_load import Endpoint
from spawned_node import SOURCE
from waits import wait_for

MIB, SMALL_BYTES, AT_ONCE = 1 << 20, 4096, 4
BAR = 0.95
"""Equal speed, less the noise between runs."""


class Side:
    """One release's node, and what was measured on it."""

    def __init__(self, machine, program, capacity_bytes):
        machine.config.write_text(machine.config.read_text().replace("400 MB", f"{capacity_bytes} B"))
        self.machine, self.seconds = machine.start(program), defaultdict(list)
        secret = machine.client.command("token", {"action": "add", "name": "all", "scopes": ["write"]})["secret"]
        wait_for(lambda: is_open(machine.gateway_url))
        self.s3 = Endpoint(int(machine.gateway_url.rpartition(":")[2]), "all", secret)

    def cpu_seconds(self):
        fields = Path(f"/proc/{self.machine.process.pid}/stat").read_text().rpartition(")")[2].split()
        commands = resource.getrusage(resource.RUSAGE_CHILDREN)
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK") + commands.ru_utime + commands.ru_stime

    def measure(self, what, action):
        cpu, wall = self.cpu_seconds(), time.perf_counter()
        action(self)
        self.seconds[f"{what}, wall"].append(time.perf_counter() - wall)
        self.seconds[f"{what}, CPU"].append(self.cpu_seconds() - cpu)

    def add(self, path):
        self.machine.run("add", path)

    def request(self, method, bucket, files):
        send = self.s3.put if method == "PUT" else self.s3.get
        send([(f"{bucket}/{name}", content) for name, content in files.items()], min(AT_ONCE, len(files)))


def run_pair(sides, number, mib, count):
    """Run every case once on both sides, with content that neither has."""

    def small_files(count):
        return {f"{at % 10}/{at}": os.urandom(SMALL_BYTES) for at in range(count)}

    folder, bucket = sides[0].machine.folder / "in", f"bucket{number}"
    write_tree(folder, {f"large{number}": os.urandom(mib * MIB)})
    write_tree(folder / f"small{number}", small_files(4 * count))
    cases = {
        f"add {mib} MiB": partial(Side.add, path=folder / f"large{number}"),
        f"add {4 * count} × 4 KiB": partial(Side.add, path=folder / f"small{number}"),
    }
    for what, files in ((f"{mib} MiB", {"large": os.urandom(mib * MIB)}), (f"{count} × 4 KiB", small_files(count))):
        for method in ("PUT", "GET"):
            cases[f"S3 {method} {what}"] = partial(Side.request, method=method, bucket=bucket, files=files)
    for side in sides:
        side.s3.put([(bucket, b"")], 1)
    os.sync()
    for what, action in cases.items():
        for side in sides[:: 1 if number % 2 else -1]:
            side.measure(what, action)
    shutil.rmtree(folder)


def main():
    parser = options(__doc__)
    parser.add_argument("--factor", type=float, default=sized(1, 0.01))
    parser.add_argument("--pairs", type=int, default=sized(5, 1))
    arguments = parser.parse_args()
    mib, count = max(2, int(192 * arguments.factor)), max(1, int(1000 * arguments.factor))
    with Pool() as pool:
        ours, theirs = sides = [
            Side(pool.machine(name, gateway="s3", joins=False), program, (3 * mib * arguments.pairs + 100) * MIB)
            for name, program in (("new", SOURCE), ("old", release(RELEASES[-1])))
        ]
        if not IS_SMALL:
            run_pair(sides, 0, 2, 10)
        for side in sides:
            side.seconds.clear()  # that was to warm up
        for number in range(1, arguments.pairs + 1):
            run_pair(sides, number, mib, count)
    figures = []
    for what, new in ours.seconds.items():
        old = theirs.seconds[what]
        ratios = sorted(max(b, 0.01) / max(a, 0.01) for a, b in zip(new, old, strict=True))
        detail = f"{statistics.median(new):.2f} s against {statistics.median(old):.2f} s; ratios {ratios[0]:.2f} to {ratios[-1]:.2f}"
        figures.append(Figure(what, statistics.median(ratios), "×", BAR, at_least=True, detail=detail))
    return report(figures)


if __name__ == "__main__":
    raise SystemExit(main())
