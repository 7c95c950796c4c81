"""Reads and writes on three nodes with two copies, in turn with a pool of an earlier release.

Every ratio is this checkout ÷ that release, so less is better. CPU is that of all nodes and the mount, until the copies
are made and the pool is quiet. The jobs on the mount are those of bench_mount.py, with its slow disks.
"""

import os
import shutil
import statistics
import sys
import tempfile
import time
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import NamedTuple

from pairs import Figure, collect, has_programs, leave_out, options, positive, report, sized, span

sys.path.insert(0, str(Path(__file__).parents[1] / "support"))

from copy_jobs import JOBS, MIB, run_job
from drives import SYNC_SECONDS, Drive, JobCost, our_drive
from measured import cpu_seconds, written_bytes
from pools.spawned_node import SOURCE
from releases.installed import RELEASES, V0_4, V0_5, release
from s3_load import Endpoint
from waits import wait_for

BUCKET = "bench"
CPU_BARS_BESIDE_0_5 = {"rsync": 0.8, "put": 0.8, "rm": 0.85}
USUAL_BAR = 1.1
WRITTEN_BAR = 2.2
LARGE_MIB = sized(64, 8)
EXTRA_PAIRS_MAX = 8
"""The writing node keeps a copy of about two files in three. Extra pairs follow until it has kept one in each pool."""


class Side(NamedTuple):
    drive: Drive
    endpoints: list[Endpoint]


class LargeFileCost(NamedTuple):
    written_per_byte: float
    seconds: float
    is_kept_by_writer: bool


class S3Job(NamedTuple):
    title: str
    size_bytes: int
    count: int
    clients: int


S3_JOBS = {
    "put": S3Job("4 KiB, 1 client", 4096, 400, 1),
    "put-many": S3Job("4 KiB, 16 clients", 4096, 1000, 16),
    "put-photos": S3Job("3 MiB, 4 clients", 3 * MIB, 20, 4),
    "put-large": S3Job(f"{LARGE_MIB} MiB, 1 client", LARGE_MIB * MIB, 2, 1),
}
CASES = (*JOBS, *S3_JOBS, "written")


def in_turn(sides, number, measure):
    """Return the result of `measure` for each side. The side that goes first changes with the pair's number."""
    step = 1 if number % 2 else -1
    return [measure(side) for side in sides[::step]][::step]


def ratios_of(title, count, pairs, cpu_bar):
    """Yield the figures for CPU and time from pairs of costs, in which this checkout's cost comes first."""
    for what, field, bar in (("CPU", "cpu_seconds", cpu_bar), ("time", "wall_seconds", USUAL_BAR)):
        values = [[getattr(cost, field) for cost in pair] for pair in pairs]
        ratios = [new / old for new, old in values]
        new_ms, old_ms = (1000 * statistics.median(column) / count for column in zip(*values, strict=True))
        detail = f"{new_ms:.2f} ms against {old_ms:.2f} ms for each of {count:,}; {span(ratios)}"
        yield Figure(f"{title}: {what}", statistics.median(ratios), "×", bar, at_least=False, detail=detail)


def compare_on_mount(case, sides, folder, arguments, cpu_bar):
    job = JOBS[case]
    count = max(1, round(sized(job.count, 2) * arguments.factor))
    pairs = []
    for number in range(arguments.pairs):
        source = folder / "sources" / f"{case}-{number}"
        source.parent.mkdir()
        job.write_source(source, count)
        pairs.append(in_turn([side.drive for side in sides], number, partial(run_job, job, source)))
        shutil.rmtree(source.parent)
    yield from ratios_of(job.title, count, pairs, cpu_bar)


def put(files, clients, side):
    return side.drive.measure(partial(side.endpoints[0].put, files, clients), sync_seconds=0)


def get(files, clients, side):
    """Read the files through the second machine. A read leaves no work behind, so its CPU counts only until its end."""
    cpu_before = sum(map(cpu_seconds, side.drive.pids))
    taken = side.endpoints[1].get(files, clients)
    return JobCost(taken.seconds, sum(map(cpu_seconds, side.drive.pids)) - cpu_before, sync_count=0)


def compare_over_s3(case, sides, arguments, cpu_bar):
    job = S3_JOBS[case]
    count = max(1, round(sized(job.count, 1) * arguments.factor))
    puts, gets = [], []
    for number in range(arguments.pairs):
        files = [(f"{BUCKET}/{case}-{number}/{at}", os.urandom(job.size_bytes)) for at in range(count)]
        puts.append(in_turn(sides, number, partial(put, files, job.clients)))
        gets.append(in_turn(sides, number, partial(get, files, job.clients)))
    yield from ratios_of(f"PUT {job.title}", count, puts, cpu_bar)
    yield from ratios_of(f"GET {job.title}", count, gets, USUAL_BAR)


def write_large_file(content, side):
    """Write a file through the mount, and return what it cost until its copies were made."""
    drive = side.drive
    written_before = sum(map(written_bytes, drive.pids))
    planned_before = planned_count_of_writer(drive)
    with drive.disks.delayed(SYNC_SECONDS):
        began = time.perf_counter()
        (drive.path / content[:8].hex()).write_bytes(content)
        wait_for(lambda: drive.first_status()["health"] == "healthy", what="the copies")
        seconds = time.perf_counter() - began
    drive.wait_for_rest()
    written = sum(map(written_bytes, drive.pids)) - written_before
    is_kept = planned_count_of_writer(drive) - planned_before >= len(content) // MIB
    return LargeFileCost(written / len(content), seconds, is_kept)


def planned_count_of_writer(drive):
    return next(node["planned_count"] for node in drive.first_status()["nodes"] if node["is_me"])


def compare_written_bytes(sides, arguments):
    """Yield means for the large files whose writer keeps a copy. A median would hide the occasional waste."""
    size_bytes = round(LARGE_MIB * MIB * arguments.factor)
    wanted_count = 2 * arguments.pairs
    new, old = [], []
    for number in range(wanted_count + EXTRA_PAIRS_MAX):
        if number >= wanted_count and new and old:
            break
        new_cost, old_cost = in_turn(sides, number, partial(write_large_file, os.urandom(size_bytes)))
        if new_cost.is_kept_by_writer:
            new.append(new_cost)
        if old_cost.is_kept_by_writer:
            old.append(old_cost)
    if not new or not old:
        leave_out("the bytes written for a large file, since its writer never kept a copy; raise --pairs")
        return
    new_written, old_written = (statistics.mean(cost.written_per_byte for cost in costs) for costs in (new, old))
    detail = f"{len(new)} files; the release wrote {old_written:.2f} for {len(old)} files"
    yield Figure("a large file: bytes written for each byte", new_written, "", WRITTEN_BAR, False, detail)
    new_seconds, old_seconds = (statistics.mean(cost.seconds for cost in costs) for costs in (new, old))
    detail = f"{new_seconds:.2f} s against {old_seconds:.2f} s"
    yield Figure("a large file: time until it is healthy", new_seconds / old_seconds, "×", USUAL_BAR, False, detail)


def compare(sides, folder, arguments):
    for side in sides:
        side.endpoints[0].put([(BUCKET, b""), (f"{BUCKET}/warm-up", b"PUT")], 1)
        (side.drive.path / "warm-up").write_text("mount")
        side.drive.wait_for_rest()
    cpu_bars = CPU_BARS_BESIDE_0_5 if arguments.release == V0_5 else {}
    for case in arguments.cases:
        cpu_bar = cpu_bars.get(case, USUAL_BAR)
        if case == "written":
            yield from compare_written_bytes(sides, arguments)
        elif case in S3_JOBS:
            yield from compare_over_s3(case, sides, arguments, cpu_bar)
        elif has_programs(JOBS[case].command.split()[0]):
            yield from compare_on_mount(case, sides, folder, arguments, cpu_bar)


def main():
    parser = options(__doc__)
    with_groups = RELEASES[RELEASES.index(V0_4) :]
    parser.add_argument("--release", choices=with_groups, default=RELEASES[-1], help="default: the latest")
    parser.add_argument("--cases", nargs="+", choices=CASES, default=CASES, help="default: all; a PUT has its GET")
    parser.add_argument("--factor", type=partial(positive, kind=float), default=1, help="scale the size of each job")
    parser.add_argument("--pairs", type=positive, default=sized(5, 1), help="default: %(default)s")
    arguments = parser.parse_args()
    if not has_programs("cc", "fusermount3"):
        return report([])
    capacity_bytes = round((2000 + 800 * arguments.factor * arguments.pairs) * MIB)
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ral-")))
        sides = [
            Side(*stack.enter_context(our_drive(program, folder / name, capacity_bytes)))
            for name, program in (("new", SOURCE), ("old", release(arguments.release)))
        ]
        return report(collect(compare(sides, folder, arguments)))


if __name__ == "__main__":
    raise SystemExit(main())
