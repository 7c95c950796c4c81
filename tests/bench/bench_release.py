"""Everyday jobs beside the previous release, in turn: one node of each, on the same disk.

    python tests/bench/bench_release.py [--factor 1] [--pairs 5] [--json]

Ratios above 1 mean that this checkout is faster. CPU seconds are those of the node, its mount and the command together,
until the node is quiet again. CPU times stay comparable under load, and wall times do not.
`--factor` scales all sizes and counts.
"""

import os
import resource
import shutil
import statistics
import subprocess
import sys
import time
from collections import defaultdict
from functools import partial
from pathlib import Path

from pairs import IS_SMALL, Figure, has_programs, options, report, sized

sys.path.insert(0, str(Path(__file__).parents[1] / "support"))

from interop.gateways import is_open
from measured import cpu_seconds
from mounting.mounts import Mount
from pools.spawned_node import SOURCE
from pools.spawned_pool import Pool, write_tree
from releases.installed import RELEASES, release
from s3_load import Endpoint
from waits import wait_for

MIB, SMALL_BYTES, AT_ONCE = 1 << 20, 4096, 4
QUIET_SECONDS = sized(0.3, 0.02)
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
        self.mount = Mount(machine)

    def cpu_seconds(self):
        processes = (self.machine.process, self.mount.process)
        running_seconds = sum(cpu_seconds(each.pid) for each in processes if each and each.returncode is None)
        ended = resource.getrusage(resource.RUSAGE_CHILDREN)
        return running_seconds + ended.ru_utime + ended.ru_stime

    def measure(self, what, action):
        cpu, wall = self.cpu_seconds(), time.perf_counter()
        action(self)
        self.seconds[f"{what}, wall"].append(time.perf_counter() - wall)
        wait_for(self.is_quiet)
        self.seconds[f"{what}, CPU"].append(self.cpu_seconds() - cpu)

    def is_quiet(self):
        before = self.cpu_seconds()
        time.sleep(QUIET_SECONDS)
        return self.cpu_seconds() - before < QUIET_SECONDS / 20

    def request(self, method, bucket, files):
        send = self.s3.put if method == "PUT" else self.s3.get
        send([(f"{bucket}/{name}", content) for name, content in files.items()], min(AT_ONCE, len(files)))

    def get(self, name):
        self.machine.run("get", name, "-o", self.machine.folder / f"got-{name}")

    def file_count(self):
        return sum(entry["file_count"] for entry in self.machine.entries())

    def watch(self, name, file_count):
        """Move a folder from the machine's own folder into its watched one, and wait until the pool has the files."""
        expected_count = self.file_count() + file_count
        (self.machine.folder / name).rename(self.machine.watched / name)
        wait_for(lambda: self.file_count() == expected_count, pause_seconds=0.2)

    def restart(self):
        self.machine.stop()
        self.machine.start(self.machine.program)
        wait_for(lambda: self.machine.status()["health"] != "checking" and is_open(self.machine.gateway_url))


def command_job(*arguments):
    """Return the job that runs a command of ralnode."""
    return lambda side: side.machine.run(*arguments)


def mount_job(*arguments):
    """Return the job that runs a program in the top folder of the mount."""
    return lambda side: subprocess.run(arguments, cwd=side.mount.path, stdout=subprocess.DEVNULL, check=True)


def small_files(count):
    return {f"{at % 10}/{at}": os.urandom(SMALL_BYTES) for at in range(count)}


def measure_in_turn(sides, jobs):
    """Write all prepared files to the disk, and then measure each job on one side after the other."""
    os.sync()
    for what, action in jobs.items():
        for side in sides:
            side.measure(what, action)


def run_commands(sides, folder, mib, count):
    large, small = f"large-{folder.name}", f"small-{folder.name}"
    write_tree(folder, {large: os.urandom(mib * MIB)})
    write_tree(folder / small, small_files(count))
    jobs = {
        "nodes": command_job("nodes"),
        f"add {mib} MiB": command_job("add", folder / large),
        f"get {mib} MiB": partial(Side.get, name=large),
        f"add {count} × 4 KiB": command_job("add", folder / small),
        "add them again": command_job("add", folder / small),
        "list them": command_job("ls", "-R", small),
        "get them": partial(Side.get, name=small),
        "rename them": command_job("mv", small, f"moved-{small}"),
        "remove them": command_job("rm", "--yes", f"moved-{small}"),
    }
    measure_in_turn(sides, jobs)


def run_s3(sides, bucket, mib, count):
    for side in sides:
        side.s3.put([(bucket, b"")], 1)
    jobs = {}
    for what, files in ((f"{mib} MiB", {"large": os.urandom(mib * MIB)}), (f"{count} × 4 KiB", small_files(count))):
        for method in ("PUT", "GET"):
            jobs[f"S3 {method} {what}"] = partial(Side.request, method=method, bucket=bucket, files=files)
    measure_in_turn(sides, jobs)


def run_mount(sides, folder, mib, count):
    """Work through new mounts, in the bucket that `run_s3` has filled. The bucket is named after `folder`."""
    bucket = folder.name
    write_tree(folder, {"film": os.urandom(mib * MIB)})
    write_tree(folder / "papers", small_files(count))
    jobs = {
        "mount: list the bucket": mount_job("ls", "-lR", bucket),
        f"mount: read {mib} MiB": mount_job("cat", f"{bucket}/large"),
        f"mount: write {mib} MiB": mount_job("cp", folder / "film", bucket),
        f"mount: cp -a {count} × 4 KiB": mount_job("cp", "-a", folder / "papers", bucket),
        "mount: remove them": mount_job("rm", "-r", f"{bucket}/papers"),
    }
    with sides[0].mount, sides[1].mount:
        measure_in_turn(sides, jobs)


def run_watching(sides, name, count):
    for side in sides:
        write_tree(side.machine.folder / name, small_files(count))
    time.sleep(sized(3, 0))  # A watcher waits for very young files, which would delay only the side that goes first.
    measure_in_turn(sides, {f"watch {count} × 4 KiB": partial(Side.watch, name=name, file_count=count)})


def run_pair(sides, number, mib, count):
    """Run every job once on both sides, with content that neither has. The sides take turns in going first."""
    ordered = sides if number % 2 else sides[::-1]
    folder = sides[0].machine.folder / f"pair{number}"
    run_commands(ordered, folder, mib, 4 * count)
    run_s3(ordered, folder.name, mib, count)
    if has_programs("fusermount3"):
        run_mount(ordered, folder, mib, max(1, count // 5))
    run_watching(ordered, f"watched{number}", 2 * count)
    shutil.rmtree(folder)


def main():
    parser = options(__doc__)
    parser.add_argument("--factor", type=float, default=sized(1, 0.01))
    parser.add_argument("--pairs", type=int, default=sized(5, 1))
    arguments = parser.parse_args()
    mib, count = max(2, int(192 * arguments.factor)), max(1, int(1000 * arguments.factor))
    with Pool() as pool:
        ours, theirs = sides = [
            Side(pool.machine(name, gateway="s3", joins=False), program, (4 * mib * arguments.pairs + 100) * MIB)
            for name, program in (("new", SOURCE), ("old", release(RELEASES[-1])))
        ]
        if not IS_SMALL:
            run_pair(sides, 0, 2, 10)
        for side in sides:
            side.seconds.clear()  # that was to warm up
        for number in range(1, arguments.pairs + 1):
            run_pair(sides, number, mib, count)
        for _ in range(arguments.pairs):
            measure_in_turn(sides, {"restart": Side.restart})
    figures = []
    for what, new in ours.seconds.items():
        old = theirs.seconds[what]
        ratios = sorted(max(b, 0.01) / max(a, 0.01) for a, b in zip(new, old, strict=True))
        detail = f"{statistics.median(new):.2f} s against {statistics.median(old):.2f} s; ratios {ratios[0]:.2f} to {ratios[-1]:.2f}"
        figures.append(Figure(what, statistics.median(ratios), "×", BAR, at_least=True, detail=detail))
    return report(figures)


if __name__ == "__main__":
    raise SystemExit(main())
