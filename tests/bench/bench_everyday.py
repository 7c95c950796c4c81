"""What everyday programs cost on three machines, in turn with the last release.

Every ratio is this version ÷ that release, so less is better. CPU and written bytes are those of all nodes, the mount,
Samba and the client, until the copies are made. Each pair gets a new random input. This needs root.
"""

import os
import random
import resource
import shutil
import sqlite3
import statistics
import subprocess
import sys
import tempfile
from contextlib import ExitStack, closing
from functools import cached_property, partial
from pathlib import Path
from typing import NamedTuple

from pairs import (
    Figure,
    add_executable_option,
    collect,
    has_programs,
    leave_out,
    options,
    positive,
    report,
    sized,
    span,
)

sys.path.append(str(Path(__file__).parents[1] / "support"))

from bench_s3 import enter_namespace
from bulk_servers import BulkPool, memory_mib, shared
from harness import private_network
from measured import written_bytes
from pools.spawned_node import SOURCE
from releases.installed import RELEASES, release

MIB = 1 << 20
WRITER = 0
TREE_FILES, COMMITS, DATABASE_MB, LOG_MIB, PATCHED_MIB, PATCHES = sized(
    (2000, 50, 30, 21, 128, 1000), (12, 2, 2, 2, 3, 5)
)
WARM_UP_COMMITS = sized(20, 2)
"""The commits after which a file counts as one that is edited again and again."""
run = partial(subprocess.run, check=True, stdout=subprocess.DEVNULL)


class Spent(NamedTuple):
    cpu_seconds: float
    written_mib: float
    wall_seconds: float


class Side:
    """One pool with a mount. Its share and its key for the page are made when a job first needs them."""

    def __init__(self, pool, stack):
        self.pool, self._stack = pool, stack
        self.mount = stack.enter_context(pool.mount_on(WRITER))
        self.path = self.mount.path
        self.servers = pool.servers.with_mount(self.mount)

    @cached_property
    def share(self):
        mount = self._stack.enter_context(self.pool.mount_on(WRITER, for_smb=True))
        self.servers = self.servers.with_mount(mount)
        return self._stack.enter_context(shared(mount.path, self.pool.folder / "samba", self.servers))

    @cached_property
    def page_key(self):
        return self.pool.nodes[WRITER].ask("token", action="add", name="bench", scopes=["view"])

    def command(self, *arguments):
        run([*self.pool.program, "--socket", self.pool.nodes[WRITER].socket, *arguments], stderr=subprocess.DEVNULL)

    def measure(self, work):
        self.servers.wait_for_rest()
        before = self._totals()
        cost = self.servers.measure_write(work)
        cpu_seconds, written = (end - start for start, end in zip(before, self._totals(), strict=True))
        return Spent(cost.cpu_seconds + cpu_seconds, written / MIB, cost.wall_seconds)

    def _totals(self):
        """Return the CPU time of the clients and Samba, and the bytes that the servers have written."""
        clients = resource.getrusage(resource.RUSAGE_CHILDREN)
        samba_seconds = self.share.samba_cpu_seconds() if "share" in vars(self) else 0
        return clients.ru_utime + clients.ru_stime + samba_seconds, sum(map(written_bytes, self.servers.pids()))


def make_tree(source, dice, file_count=TREE_FILES):
    """Make small files in folders of unequal sizes and depths."""
    folders = [source]
    for number in range(file_count // 25 + 1):
        folders.append(dice.choice(folders[:8]) / f"{dice.randbytes(3).hex()} {number}")
        folders[-1].mkdir(parents=True)
    weights = [dice.paretovariate(2) for _ in folders]
    for folder in dice.choices(folders, weights, k=file_count):
        (folder / f"{dice.randbytes(5).hex()}.txt").write_bytes(dice.randbytes(round(2 ** dice.uniform(6, 14))))


make_half_tree = partial(make_tree, file_count=TREE_FILES // 2)


def make_file(size_mib, source, dice):
    source.write_bytes(dice.randbytes(size_mib * MIB + dice.randrange(MIB)))


def make_database(source, dice):
    with closing(sqlite3.connect(source)) as database, database:
        database.execute("CREATE TABLE notes(body)")
        database.executemany(
            "INSERT INTO notes VALUES (?)", ((dice.randbytes(950),) for _ in range(DATABASE_MB * 1000))
        )


def removing(side, source, _dice):
    side.command("add", source)
    return partial(run, ["rm", "-r", side.path / source.name])


def removing_over_smb(side, source, _dice):
    side.command("add", source)
    samba = side.share.samba

    def remove():
        printed = samba.run("share", "root", f"deltree {source.name}")
        assert "NT_STATUS" not in printed, printed

    return remove


def syncing(side, source, _dice):
    side.command("add", source)
    return partial(run, ["rsync", "-rt", source, side.path])


def appending(side, source, dice):
    run(["cp", source, side.path])

    def append(count):
        for _ in range(count):
            with (side.path / source.name).open("ab") as log:
                log.write(dice.randbytes(50).hex().encode() + b"\n")

    append(WARM_UP_COMMITS)
    return partial(append, COMMITS)


def committing(side, source, dice):
    run(["cp", source, side.path])

    def commit(count):
        with closing(sqlite3.connect(side.path / source.name)) as database:
            for _ in range(count):
                with database:
                    row = dice.randbytes(950), dice.randrange(DATABASE_MB * 1000)
                    database.execute("UPDATE notes SET body = ? WHERE rowid = ? + 1", row)

    commit(WARM_UP_COMMITS)
    return partial(commit, COMMITS)


def patching(side, source, dice):
    run(["cp", source, side.path])

    def patch():
        with (side.path / source.name).open("r+b", buffering=0) as file:
            for _ in range(PATCHES):
                os.pwrite(file.fileno(), dice.randbytes(4096), 4096 * dice.randrange(PATCHED_MIB * 256))

    return patch


def zipping(side, source, _dice):
    side.command("add", source)
    url = f"{side.page_key['page_url'].rstrip('/')}/content/{source.name}?zip"
    return partial(run, ["curl", "-sSf", "--noproxy", "*", "--oauth2-bearer", side.page_key["secret"], url])


def getting(side, source, _dice):
    side.command("add", source)
    return partial(side.command, "get", source.name, "-o", side.pool.folder)


def adding_again(side, source, _dice):
    side.command("add", source)
    return partial(side.command, "add", source)


def listing(side, source, _dice):
    side.command("add", source)
    gateways = side.pool.gateways
    signing = ["--aws-sigv4", "aws:amz:us-east-1:s3", "-u", f"all:{gateways.secret}"]
    urls = [f"{gateways.urls[WRITER]}/{source.name}?list-type=2"] * 10
    return partial(
        run, ["curl", "-sSf", "--noproxy", "*", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", *signing, *urls]
    )


def copying(side, source, _dice):
    return partial(run, ["cp", source, side.path])


class Job(NamedTuple):
    title: str
    field: str
    """The field of `Spent` that is compared."""
    bar: float
    make_input: object
    prepare: object
    """Puts the input into a pool, and returns the work that is measured."""


JOBS = {
    "rm": Job("CPU of rm -r in the mount", "cpu_seconds", 0.3, make_half_tree, removing),
    "smb-rm": Job("CPU of rm -r over SMB", "cpu_seconds", 0.6, make_half_tree, removing_over_smb),
    "rsync": Job("CPU of rsync of an unchanged tree", "cpu_seconds", 0.35, make_tree, syncing),
    "append": Job("bytes written for appended lines", "written_mib", 0.2, partial(make_file, LOG_MIB), appending),
    "sqlite": Job("bytes written for SQLite commits", "written_mib", 0.2, make_database, committing),
    "random": Job("CPU of random writes of 4 KiB", "cpu_seconds", 0.45, partial(make_file, PATCHED_MIB), patching),
    "zip": Job("CPU of a ZIP of small files", "cpu_seconds", 0.6, make_tree, zipping),
    "get": Job("CPU of get of small files", "cpu_seconds", 0.6, make_tree, getting),
    "add": Job("CPU of an unchanged add of small files", "cpu_seconds", 0.6, make_tree, adding_again),
    "s3-list": Job("CPU of S3 listings across folders", "cpu_seconds", 0.3, make_tree, listing),
    "large": Job("time to the answer of a large write", "wall_seconds", 1.3, partial(make_file, PATCHED_MIB), copying),
}


def compare(folder, sides, name, pair_count):
    """Return the figure of one job. `sides` has this version, and then the last release."""
    job, spent = JOBS[name], ([], [])
    for pair in range(pair_count):
        source, seed = folder / f"{name}-{pair}", os.urandom(8)
        job.make_input(source, random.Random(seed))
        for at in (pair % 2, 1 - pair % 2):
            spent[at].append(sides[at].measure(job.prepare(sides[at], source, random.Random(seed + b"work"))))
        shutil.rmtree(source) if source.is_dir() else source.unlink()
    new, old = ([getattr(each, job.field) for each in side] for side in spent)
    ratios = [ours / max(theirs, 0.01) for ours, theirs in zip(new, old, strict=True)]
    medians = [Spent(*map(statistics.median, zip(*side, strict=True))) for side in spent]
    ours, theirs = (
        f"{each.cpu_seconds:.2f} CPU s, {each.written_mib:.0f} MiB, {each.wall_seconds:.2f} s" for each in medians
    )
    return Figure(job.title, statistics.median(ratios), "×", job.bar, False, f"{ours} against {theirs}; {span(ratios)}")


def compare_memory(sides):
    new, old = (sum(memory_mib(pid, "VmHWM") for pid in side.servers.pids()) for side in sides)
    return Figure("the sum of all servers' peak memory", new / old, "×", 1.1, False, f"{new:.0f} MiB against {old:.0f}")


def main():
    parser = options(__doc__)
    add_executable_option(parser, SOURCE)
    parser.add_argument("--release", type=Path, help="the executable of the last release (default: from its source)")
    parser.add_argument("--jobs", nargs="+", choices=JOBS, default=list(JOBS), help="default: all")
    parser.add_argument("--pairs", type=positive, default=sized(5, 1), help="default: %(default)s")
    arguments = parser.parse_args()
    if not private_network.is_permitted():
        leave_out("all figures, since the mounts and the private network need root")
        return report([])
    if not has_programs("curl", "fusermount3", "rsync", "smbd", "smbclient"):
        return report([])
    old_program = (str(arguments.release.absolute()),) if arguments.release else release(RELEASES[-1])
    enter_namespace()
    with tempfile.TemporaryDirectory(prefix="ral-") as name, ExitStack() as stack:
        folder, capacity_bytes = Path(name), sized(20_000, 500) * MIB
        old = stack.enter_context(BulkPool(old_program, folder / "old", capacity_bytes, has_page=True).running())
        new = stack.enter_context(
            BulkPool(arguments.program, folder / "new", capacity_bytes, old, has_page=True).running()
        )
        sides = [Side(pool, stack) for pool in (new, old)]
        figures = collect(compare(folder, sides, job, arguments.pairs) for job in arguments.jobs)
        return report([*figures, compare_memory(sides)])


if __name__ == "__main__":
    raise SystemExit(main())
