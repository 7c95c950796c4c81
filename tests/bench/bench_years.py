"""Compares old pools with new ones, and this checkout with earlier releases, on real nodes.

Both sides of each ratio run at the same time and under the same Python. CPU is that of all nodes of a pool, until they
are at rest again. The old pools get their past from tests/support/pools/aged_pool.py. Nothing leaves the loopback interface.
"""

from __future__ import annotations

import os
import subprocess
import sys
import time
import traceback
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from itertools import count
from pathlib import Path

from many_files import FILE_BYTES, figure
from pairs import IS_SMALL, Figure, collect, has_programs, leave_out, options, report, sized
from side_by_side import (
    BUCKET,
    SMALL_BYTES,
    Side,
    Work,
    at_once,
    measure,
    restart_aged,
    side,
)

sys.path.append(str(Path(__file__).parents[1] / "support"))
from chaos import shim
from chaos.folders import DataFolder
from harness import private_network
from mounting.mounts import Mount
from pools.spawned_pool import Machine, write_tree
from releases.installed import V0_3, V0_4

START_COUNTS = sized((6000, 60_000), (60, 600))
VERSION_COUNT = sized(8640, 50)
DEPARTED_COUNT = sized(200_000, 100)
WATCHED_COUNT = sized(20_000, 20)
PASSED_COUNT = sized(25_000, 20)
WRITE_COUNT = sized(200, 5)
GET_COUNT = sized(4000, 10)
WARM_UP_COUNT = sized(20, 1)
UNRELATED_WRITE_COUNT, UNRELATED_PAUSE_SECONDS = sized((9, 10), (1, 0.2))
TRASH_COUNT = sized(100_000, 3000)
"""Some trash must outlast the first eviction, since a mount reserves at least 256 KiB for each new file."""
TRASH_FILE_BYTES = 2000
TRASH_WRITE_COUNT = sized(6000, 20)
"""Eviction comes in bursts, so a fair average needs many steps of it."""
SPACED_WRITE_COUNT, SPACED_PAUSE_SECONDS = sized((5, 60), (1, 0.2))
IDLE_SECONDS = sized(30, 2)
_FILES_PER_FOLDER = 500
_FILM_BYTES_MIN = sized(2_000_000, 500_000)
_ANNOUNCING_SECONDS = sized(30, 1)
"""The time in which the nodes measure their data folders, and tell each other."""


def starts() -> Iterator[Figure]:
    for start_count, cpu_bar in zip(START_COUNTS, (1.1, 1.2), strict=True):
        with side(2) as old, side(2) as new:
            at_once(Side.start, (old, new))
            restart_aged(old, new, lambda past, start_count=start_count: past.add_starts(start_count))
            what = f"a small write after {start_count:,} starts"
            (ours, theirs), copied = _measure_writes(old, new, [f"file{number}" for number in range(WRITE_COUNT)], what)
        yield _cpu_ratio(f"CPU of {what} ÷ a new pool's", ours, theirs, WRITE_COUNT, cpu_bar)
        detail = f"{ours.peer_bytes / WRITE_COUNT:,.0f} B against {theirs.peer_bytes / WRITE_COUNT:,.0f} B"
        yield figure(f"traffic of {what} ÷ a new pool's", ours.peer_bytes / theirs.peer_bytes, "×", 1.2, detail)
        yield copied


def versions() -> Iterator[Figure]:
    """Each write adds a version on both sides, so the writes are few beside the old file's versions."""
    with side(2) as old, side(2) as new:
        at_once(Side.start, (old, new))
        restart_aged(old, new, lambda past: past.add_versions(f"{BUCKET}/status", VERSION_COUNT))
        what = f"rewriting a file with {VERSION_COUNT:,} versions"
        (ours, theirs), copied = _measure_writes(old, new, ["status"] * WRITE_COUNT, what)
    yield _cpu_ratio(f"CPU of {what} ÷ a new file's", ours, theirs, WRITE_COUNT, 1.1)
    yield copied


def _measure_writes(old: Side, new: Side, names: list[str], what: str) -> tuple[list[Work], Figure]:
    """Return the work of both pools for these uploads, and the share that was on the second machine when answered."""
    at_once(lambda each: each.put_small_files(["warm-up"] * WARM_UP_COUNT), (old, new))
    copied_counts = {}

    def write(each: Side) -> None:
        copied_counts[each] = each.put_small_files(names)

    works = measure((old, new), write)
    detail = f"{copied_counts[old]} of {len(names)}, and {copied_counts[new]} in the new pool"
    share = 100 * copied_counts[old] / len(names)
    return works, Figure(f"{what}: on a second machine when answered", share, "%", 100, at_least=True, detail=detail)


def departed() -> Iterator[Figure]:
    with side(1) as old, side(1) as new:
        at_once(Side.start, (old, new))
        at_once(_fill_watched_folder, (old, new), (3, 3))
        restart_aged(old, new, lambda past: past.add_departed_files_to_watched_folder(DEPARTED_COUNT))
        at_once(_fill_watched_folder, (old, new), (4, 4))  # the folder has been scanned once the fourth file is stored
        at_once(Side.rest, (old, new))
        for what, field in (("memory", "VmRSS"), ("peak memory", "VmHWM")):
            ours, theirs = old.memory_mib(field), new.memory_mib(field)
            what = f"{what} after {DEPARTED_COUNT:,} departed files, less a new pool's"
            yield figure(what, ours - theirs, "MiB", 5, f"{ours:.0f} MiB against {theirs:.0f} MiB")


def watched() -> Iterator[Figure]:
    def write_now_and_then(each: Side) -> None:
        for number in range(UNRELATED_WRITE_COUNT):
            each.s3.put([(f"{BUCKET}/{number}", os.urandom(SMALL_BYTES))], 1)
            time.sleep(UNRELATED_PAUSE_SECONDS)

    with side(1) as many, side(1) as one:
        at_once(Side.start, (many, one))
        at_once(_fill_watched_folder, (many, one), (WATCHED_COUNT, 1))
        ours, theirs = measure((many, one), write_now_and_then)
    what = f"CPU beside {WATCHED_COUNT:,} watched files ÷ beside one, with an unrelated write in ten seconds"
    yield _cpu_ratio(what, ours, theirs, UNRELATED_WRITE_COUNT, 1.1)


def _fill_watched_folder(each: Side, file_count: int) -> None:
    """Bring the watched folder to this many files, and wait until the pool has them. It must have no others."""
    numbers = range(each.file_count(), file_count)
    files = {f"camera/{number // _FILES_PER_FOLDER}/{number}.jpg": os.urandom(FILE_BYTES) for number in numbers}
    write_tree(each.first.watched, files)
    each.wait_until(lambda: each.file_count() == file_count)


def room() -> Iterator[Figure]:
    """The files pass through a folder with `--keep 0`. Then the date moves three days on, so that their names expire."""
    if not has_programs("cc"):
        return
    with side(2) as old, side(2) as new:
        date, library = shim.Shim(old.first.folder / "shim"), shim.build(old.first.folder)
        for machine in (*old.machines, *new.machines):
            machine.config.write_text(machine.config.read_text().replace("400 MB", "200 MB"))
            machine.variables = date.environment(library)
        at_once(Side.start, (old, new))
        old.first.ask("set", path="passing", settings={"keep_seconds": 0}, create=True)
        files = {f"{number // _FILES_PER_FOLDER}/{number}": os.urandom(200) for number in range(PASSED_COUNT)}
        old.first.add("files", files, "--to", "passing")
        old.wait_until(lambda: all(_copy_bytes(each.status()) >= 200 * PASSED_COUNT for each in old.machines))
        old.first.ask("rm", path="passing/files")
        old.wait_until(lambda: not any(_copy_bytes(each.status()) for each in old.machines))
        date.pass_days(3)
        old.wait_until(lambda: not any(map(_has_passed_files, old.machines)))
        old.wait_until(lambda: all(map(_has_compacted_names, old.machines)))
        time.sleep(_ANNOUNCING_SECONDS)
        ours, theirs = (each.first.status()["storable_bytes"] for each in (old, new))
    what = f"room of a pool that {PASSED_COUNT:,} small files have passed through ÷ a new pool's"
    detail = f"{ours / 1e6:.1f} MB against {theirs / 1e6:.1f} MB"
    yield Figure(what, 100 * ours / theirs, "%", 97, at_least=True, detail=detail)


def _copy_bytes(status: dict) -> int:
    return next(node["copy_bytes"] for node in status["nodes"] if node["is_me"])


def _has_compacted_names(machine: Machine) -> bool:
    return (machine.data / "names.db").stat().st_size < 1_000_000


def _has_passed_files(machine: Machine) -> bool:
    return any(path.startswith("passing/files/") for path, _root, _size in DataFolder(machine.data).sizes())


def trash() -> Iterator[Figure]:
    """Large files fill the old pool, so that each further write needs the room of some week-old trash."""

    def write_now_and_then(each: Side) -> None:
        for file in _small_files(SPACED_WRITE_COUNT, "spaced"):
            time.sleep(SPACED_PAUSE_SECONDS)
            each.s3.put([file], 1)

    with side(2) as old, side(2) as new:
        sides = (old, new)
        at_once(Side.start, sides)
        restart_aged(old, new, lambda past: past.add_old_trash("deleted", TRASH_COUNT, TRASH_FILE_BYTES))
        at_once(Side.rest, sides)
        _fill_until_eviction(old)
        at_once(lambda each: each.s3.put(_small_files(WARM_UP_COUNT, "warm-up"), 1), sides)
        trash_bytes = old.first.status()["trash_bytes"]
        in_a_run = measure(sides, lambda each: each.s3.put(_small_files(TRASH_WRITE_COUNT), 1))
        assert IS_SMALL or old.first.status()["trash_bytes"] < trash_bytes, "the writes have evicted no trash"
        spaced = measure(sides, write_now_and_then)
        mounted = _write_through_mounts(sides)
    what = f"CPU of a small write to a full pool with {TRASH_COUNT:,} old files in its trash ÷ an empty pool's"
    yield _cpu_ratio(f"{what}, in a run", *in_a_run, TRASH_WRITE_COUNT, 1.5)
    yield _cpu_ratio(f"{what}, a minute apart", *spaced, SPACED_WRITE_COUNT, 1.5)
    if mounted:
        yield _cpu_ratio(f"{what}, in a mount after df", *mounted, TRASH_WRITE_COUNT, 1.5)


def _fill_until_eviction(pool: Side) -> None:
    """Add large files until some trash has given way. The stated free room grows as the mean block does."""
    trash_bytes = pool.first.status()["trash_bytes"]
    for number in count():
        status = pool.first.status()
        if status["trash_bytes"] < trash_bytes:
            return
        size_bytes = max(_FILM_BYTES_MIN, status["storable_bytes"])
        pool.first.add(f"large-{number}", {"film": os.urandom(size_bytes)})
        pool.rest()


def _write_through_mounts(sides: Sequence[Side]) -> Sequence[Work]:
    """Ask each pool's mount for its free room, which reads all old trash, and then measure small writes through it."""
    if not has_programs("fusermount3"):
        return []
    if not os.access("/dev/fuse", os.W_OK):
        leave_out("the figure of the mount, which needs /dev/fuse")
        return []
    with ExitStack() as mounts:
        folders = {}
        for each in sides:
            mount = mounts.enter_context(Mount(each.first))
            each.other_pids.append(mount.process.pid)
            folders[each] = mount / ""
            os.statvfs(folders[each])
        return measure(sides, lambda each: write_tree(folders[each], dict(_small_files(TRASH_WRITE_COUNT, "mounted"))))


def idle() -> Iterator[Figure]:
    with side(2) as ours, side(2, V0_3) as theirs:
        sides = (ours, theirs)
        at_once(Side.start, sides)
        at_once(_fill_watched_folder, sides, (100, 100))
        at_once(Side.rest, sides)
        before = [(each.cpu_seconds(), each.wake_ups()) for each in sides]
        time.sleep(IDLE_SECONDS)
        cpu_ms, wake_ups = [], []
        for each, (cpu_seconds, counts) in zip(sides, before, strict=True):
            node_seconds = IDLE_SECONDS * len(each.machines)
            cpu_ms.append(1000 * (each.cpu_seconds() - cpu_seconds) / node_seconds)
            new_count = sum(count - counts.get(thread, 0) for thread, count in each.wake_ups().items())
            wake_ups.append(new_count / node_seconds)
    for what, (now, then), unit in (("CPU", cpu_ms, "ms"), ("wake-ups", wake_ups, "wake-ups")):
        yield figure(
            f"an idle node's {what} ÷ 0.3.0's", now / then, "×", 1, f"{now:.1f} against {then:.1f} {unit} a second"
        )


def put() -> Iterator[Figure]:
    with side(3) as ours, side(3, V0_4) as theirs:
        sides, files = (ours, theirs), _small_files(2 * WRITE_COUNT)
        at_once(Side.start, sides)
        at_once(lambda each: each.s3.put(_small_files(WARM_UP_COUNT, "warm-up"), 1), sides)
        works = measure(sides, lambda each: each.s3.put(files, 1))
    yield _cpu_ratio("CPU of three nodes for a PUT of 4 KiB ÷ 0.4.0's", *works, len(files), 0.75)


def rsync() -> Iterator[Figure]:
    if not has_programs("rsync", "fusermount3"):
        return
    if not os.access("/dev/fuse", os.W_OK):
        leave_out("the figure of rsync, which needs /dev/fuse")
        return
    with side(3) as ours, side(3, V0_4) as theirs, ExitStack() as mounts:
        sides, sources = (ours, theirs), ours.first.folder / "in"
        write_tree(sources, dict(_small_files(WARM_UP_COUNT, "warm-up") + _small_files(WRITE_COUNT)))
        at_once(Side.start, sides)
        targets = {}
        for each in sides:
            mount = mounts.enter_context(Mount(each.first))
            each.other_pids.append(mount.process.pid)
            targets[each] = mount / BUCKET

        def copy(each: Side, folder: str = "files") -> None:
            subprocess.run(["rsync", "-a", sources / BUCKET / folder, targets[each]], check=True)

        at_once(copy, sides, ("warm-up", "warm-up"))
        works = measure(sides, copy)
        assert [each.file_count() for each in sides] == [WARM_UP_COUNT + WRITE_COUNT] * 2
    yield _cpu_ratio("CPU of three nodes and the mount for a small file of rsync ÷ 0.4.0's", *works, WRITE_COUNT, 0.75)


def get() -> Iterator[Figure]:
    """The files are written through one node, and read for the first time through another."""
    with side(3) as ours, side(3, V0_3) as theirs:
        sides, files = (ours, theirs), _small_files(GET_COUNT + WARM_UP_COUNT)
        at_once(Side.start, sides)
        folder = write_tree(ours.first.folder / "in", dict(files)) / BUCKET / "files"
        at_once(lambda each: each.machines[1].run("add", folder, "--to", BUCKET, "--wait"), sides)
        at_once(Side.rest, sides)
        at_once(lambda each: each.s3.get(files[GET_COUNT:], 1), sides)
        works = measure(sides, lambda each: each.s3.get(files[:GET_COUNT], 1))
    yield _cpu_ratio("CPU of three nodes for a GET of 4 KiB ÷ 0.3.0's", *works, GET_COUNT, 1)


def _small_files(count: int, folder: str = "files") -> list[tuple[str, bytes]]:
    return [(f"{BUCKET}/{folder}/{number // 20}/{number}", os.urandom(SMALL_BYTES)) for number in range(count)]


def _cpu_ratio(what: str, ours: Work, theirs: Work, count: int, bar: float) -> Figure:
    detail = f"{1000 * ours.cpu_seconds / count:.2f} ms against {1000 * theirs.cpu_seconds / count:.2f} ms for each"
    return figure(what, ours.cpu_seconds / theirs.cpu_seconds, "×", bar, detail)


ROWS = {each.__name__: each for each in (starts, versions, departed, watched, room, trash, idle, put, rsync, get)}


def main() -> int:
    parser = options(__doc__)
    parser.add_argument(
        "--rows", nargs="+", choices=ROWS, default=list(ROWS), help="the rows to measure (default: all)"
    )
    figures, has_failed = [], False
    rows = parser.parse_args().rows
    if private_network.is_permitted():
        private_network.enter()
    for name in rows:
        try:
            figures += collect(ROWS[name]())
        except Exception:  # the other rows are still worth their time
            traceback.print_exc()
            figures.append(figure(f"the row {name!r} has failed", 1, "", 0))
            has_failed = True
    return report(figures) or int(has_failed)


if __name__ == "__main__":
    raise SystemExit(main())
