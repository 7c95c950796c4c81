"""The cases of bench_mount.py that copy files onto three machines with slow disks, in turn with MooseFS.

Every round has new content. In the end, a new mount on the second machine must show exactly what was copied.
"""

from __future__ import annotations

import hashlib
import os
import random
import shutil
import statistics
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from drives import Drive, JobCost, our_drive
from harness import private_network
from many_files import figure
from moosefs import MOOSEFS, moosefs_drive
from pairs import Figure, has_programs, leave_out, seconds, sized, span
from pools.spawned_node import clean_environment
from s3_load import Endpoint
from waits import wait_for

MIB = 1 << 20
_FILES_PER_FOLDER = 20
_LONG_SYNC_SECONDS = sized(0.3, 0.02)
"""With such fsyncs, all else that a single call does is too short to count."""


def _write_documents(top: Path, count: int) -> None:
    sizes = random.Random(count)
    for number in range(count):
        (folder := top / str(number // _FILES_PER_FOLDER)).mkdir(parents=True, exist_ok=True)
        (folder / f"{number}.txt").write_bytes(os.urandom(sizes.randint(300, 10_000)))


def _write_repository(top: Path, count: int) -> None:
    _write_documents(top, count)
    for command in ("init -q", "add .", "-c user.name=bench -c user.email=bench@example.org commit -q -m files"):
        subprocess.run(["git", *command.split()], cwd=top, env=clean_environment(top), check=True)


def _write_photos(top: Path, count: int) -> None:
    top.mkdir()
    for number in range(count):
        (top / f"IMG_{number:04}.jpg").write_bytes(os.urandom(3 * MIB))


def _write_film(path: Path, size_mib: int) -> None:
    with path.open("wb") as file:
        file.writelines(os.urandom(MIB) for _ in range(size_mib))


@dataclass(frozen=True)
class Job:
    title: str
    command: str
    write_source: Callable[[Path, int], None]
    count: int
    unit: str
    speed_bar: float | None
    sync_bar: float | None = None
    has_source_on_drive: bool = False

    @property
    def keeps_attributes(self) -> bool:
        return "-a" in self.command.split()

    @property
    def is_removal(self) -> bool:
        return "{target}" not in self.command


JOBS = {
    "rsync": Job("rsync -a", "rsync -a {source}/ {target}", _write_documents, 100, "file", 1.4, 7),
    "cp": Job("cp -a", "cp -a {source} {target}", _write_documents, 100, "file", 2, 5),
    "clone": Job("git clone", "git clone -q --no-local {source} {target}", _write_repository, 100, "file", 1.3),
    "rm": Job("rm -r", "rm -r {source}", _write_documents, 100, "file", None, 2, has_source_on_drive=True),
    "photos": Job("photos of 3 MiB", "cp -a {source} {target}", _write_photos, 20, "photo", 1.3),
    "large": Job("a large file", "cp {source} {target}", _write_film, 64, "MiB", 1),
    "within": Job("cp within the mount", "cp {source} {target}", _write_film, 64, "MiB", 5, has_source_on_drive=True),
}
POOL_CASES = ("serial", *JOBS)


def describe_tree(top: Path, *, with_attributes: bool) -> dict[Path, tuple[object, ...]]:
    """Return what a copy must share with this file or folder, apart from Git's own files. MooseFS keeps whole seconds."""
    tree: dict[Path, tuple[object, ...]] = {}
    for path in (top, *top.rglob("*")) if top.exists() else ():
        name = path.relative_to(top)
        if ".git" in name.parts:
            continue
        tree[name] = ()
        if path.is_file():
            with path.open("rb") as file:
                tree[name] += (hashlib.file_digest(file, "sha256").digest(),)
            if with_attributes:
                tree[name] += (path.stat().st_mode, int(path.stat().st_mtime))
    return tree


def run_job(job: Job, source: Path, drive: Drive) -> JobCost:
    """Run a job once on a drive, with the files that its `write_source` has put at `source`."""
    target, environment = drive.path / source.name, clean_environment(source.parent)
    if job.has_source_on_drive:
        original = target if job.is_removal else target.with_suffix(".original")
        subprocess.run(["cp", "-r", source, original], check=True)
        drive.wait_for_rest()
        source = original
    command = [word.format(source=source, target=target) for word in job.command.split()]
    return drive.measure(partial(subprocess.run, command, env=environment, check=True))


def _figures(job: Job, count: int, ours: Sequence[JobCost], theirs: Sequence[JobCost] = ()) -> Iterator[Figure]:
    columns = (("time", 1000, "ms", None), ("CPU", 1000, "ms", None), ("fsyncs", 1, "", job.sync_bar))
    for column, (what, scale, unit, bar) in enumerate(columns):
        own, *other = (
            scale * statistics.median(cost[column] for cost in side) / count for side in (ours, theirs) if side
        )
        detail = f"MooseFS {other[0]:.2f}; {count:,} in all" if other else f"{count:,} in all"
        yield figure(f"{job.title}: {what} for each {job.unit}", own, unit, bar, detail)
    if theirs:
        ratios = [other.wall_seconds / own.wall_seconds for own, other in zip(ours, theirs, strict=True)]
        yield Figure(f"{job.title}: speed ÷ MooseFS", statistics.median(ratios), "×", job.speed_bar, True, span(ratios))


def _count_serial_syncs(drive: Drive, s3: Endpoint, rounds: int) -> Iterator[Figure]:
    """Time single calls with very slow fsyncs. Background work can only add to a time, so the shortest counts."""
    (folder := drive.path / "serial").mkdir()
    calls: dict[tuple[str, int], Callable[[Path], object]] = {
        ("close", 2): lambda path: path.write_bytes(os.urandom(4096)),
        ("PUT", 2): lambda path: s3.put([(f"{folder.name}/{path.name}.put", os.urandom(4096))], 1),
        ("chmod", 0): lambda path: path.chmod(0o700),
        ("rename", 1): lambda path: path.rename(path.with_suffix(".renamed")),
        ("unlink", 1): lambda path: path.with_suffix(".renamed").unlink(),
    }
    for (name, bar), call in calls.items():
        counts = []
        for number in range(rounds):
            wait_for(drive.is_quiet, what="the disks to be idle", pause_seconds=0)
            with drive.disks.delayed(_LONG_SYNC_SECONDS):
                counts.append(seconds(partial(call, folder / str(number))) / _LONG_SYNC_SECONDS)
        detail = f"it took as long as {', '.join(f'{count:.2f}' for count in counts)} fsyncs"
        yield figure(f"fsyncs in a row: {name}", int(min(counts)), "", bar, detail)


def run_pool_cases(
    cases: Sequence[str], program: Sequence[str], folder: Path, factor: float, rounds: int, *, with_moosefs: bool
) -> Iterator[Figure]:
    """Yield each figure as soon as it is known. As root, this moves the calling thread into a private network."""
    if not has_programs("cc"):
        return
    jobs = {case: job for case, job in JOBS.items() if case in cases and has_programs(job.command.split()[0])}
    if is_private := private_network.is_permitted():
        private_network.enter()
    with ExitStack() as stack:
        capacity_bytes = round((2000 + 400 * factor * rounds) * MIB)
        ours, endpoints = stack.enter_context(our_drive(program, folder / "ours", capacity_bytes))
        drives = [ours]
        if with_moosefs and jobs:
            if is_private and MOOSEFS.exists():
                drives.append(stack.enter_context(moosefs_drive(folder / "moosefs")))
            else:
                leave_out("the comparison with MooseFS, which needs root; `sh packaging/bench mount` fetches it")
        for drive in drives:
            _write_documents(drive.path / "warm-up", 3)
            drive.wait_for_rest()
        yield from _run_jobs(jobs, drives, folder, factor, rounds)
        if "serial" in cases:
            yield from _count_serial_syncs(ours, endpoints[0], max(rounds, sized(2, 1)))


def _run_jobs(
    jobs: dict[str, Job], drives: Sequence[Drive], folder: Path, factor: float, rounds: int
) -> Iterator[Figure]:
    expected = []
    for case, job in jobs.items():
        count, costs = max(1, round(sized(job.count, 2) * factor)), []
        describe = partial(describe_tree, with_attributes=job.keeps_attributes)
        for number in range(rounds):
            (source := folder / "sources" / f"{case}-{number}").parent.mkdir()
            job.write_source(source, count)
            expected.append((source.name, describe, {} if job.is_removal else describe(source)))
            costs.append([run_job(job, source, drive) for drive in drives])
            shutil.rmtree(source.parent)
        yield from _figures(job, count, *zip(*costs, strict=True))
    for drive in drives if jobs else ():
        with drive.mount_on(1) as mount:
            for name, describe, tree in expected:
                wrong = sorted({str(path) for path, _ in describe(mount.path / name).items() ^ tree.items()})
                assert not wrong, f"{mount.path / name} has wrong, missing or extra entries: {wrong[:10]}"
        print(f"All trees in {mount.path} are as they should be.", file=sys.stderr)
