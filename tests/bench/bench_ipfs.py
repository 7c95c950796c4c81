"""Beside Kubo and nginx, in turn in one call: reading a file and single blocks over HTTP, adding, copying to a second node,
memory. Kubo comes from `sh packaging/interop`; without it there are no figures.

Ratios are of seconds on the clock. The CPU seconds beside them are those of the nodes, and of the command that adds.
"""

from __future__ import annotations

import contextlib
import http.client
import os
import random
import resource
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import NamedTuple

from measured import cpu_seconds, node_pid
from pairs import (
    Figure,
    add_executable_option,
    collect,
    has_programs,
    leave_out,
    options,
    report,
    seconds,
    sized,
    speed_ratio,
)

sys.path.insert(0, str(Path(__file__).parents[1] / "support"))

from interop.kubo import Kubo
from interop.pool import SingleNode
from interop.tools import TOOLS
from pools.spawned_node import SOURCE
from waits import free_port, wait_for

MIB = 1 << 20
KUBO = TOOLS / "bin" / "ipfs"
PARTS = ("reading", "blocks", "adding", "copying")
CONNECTIONS = 16
BLOCK_REQUESTS = sized(1000, 32)
PAIRS, SLOW_PAIRS = sized((5, 3), (1, 1))
DURABILITIES = sized((False, True), (True,))
"""Kubo runs as installed, and with every block synced."""
REST_SECONDS = sized(2, 0)
SPARE_BYTES = 100 * MIB
PROFILE = "unixfs-v1-2025"
NGINX = """\
daemon off; user root; worker_processes 1; pid {folder}/nginx.pid; error_log {folder}/nginx.err;
events {{ worker_connections 128; }}
http {{ access_log off; sendfile on; client_body_temp_path {folder}; proxy_temp_path {folder}; fastcgi_temp_path {folder};
uwsgi_temp_path {folder}; scgi_temp_path {folder}; server {{ listen 127.0.0.1:{port}; root {folder}/www; }} }}
"""


class MeasuredNode(SingleNode):
    @property
    def pid(self) -> int:
        return node_pid(self.socket)


class Cost(NamedTuple):
    seconds: float
    cpu_seconds: float


def cost(action: Callable[[], object], *pids: int, with_command: bool = False) -> Cost:
    def used() -> float:
        commands = resource.getrusage(resource.RUSAGE_CHILDREN)
        return sum(map(cpu_seconds, pids)) + with_command * (commands.ru_utime + commands.ru_stime)

    before = used()
    return Cost(seconds(action), used() - before)


def compared(what: str, pairs: Sequence[Sequence[Cost]], bar: float | None) -> Figure:
    """How many times as fast as Kubo we are; each pair has our cost first."""
    ratios = sorted(theirs.seconds / mine.seconds for mine, theirs in pairs)
    mine, theirs = (Cost(*map(statistics.median, zip(*side, strict=True))) for side in zip(*pairs, strict=True))
    detail = (
        f"{mine.seconds:.2f} s against {theirs.seconds:.2f} s; ratios {ratios[0]:.2f} to {ratios[-1]:.2f}; "
        f"CPU {mine.cpu_seconds:.2f} s against {theirs.cpu_seconds:.2f} s"
    )
    return Figure(what, statistics.median(ratios), "×", bar, at_least=True, detail=detail)


def make_file(path: Path, mib: int) -> Path:
    with path.open("wb") as file:
        for _ in range(mib):
            file.write(os.urandom(MIB))
    return path


def size_of(film: Path) -> str:
    return f"{film.stat().st_size // MIB} MiB"


def fetch(url: str) -> Callable[[], object]:
    return lambda: subprocess.run(["curl", "-sSf", "-o", "/dev/null", url], check=True)


def memory_mib(pid: int, kind: str) -> float:
    """`kind`: VmRSS now, VmHWM at most so far."""
    line = next(line for line in Path(f"/proc/{pid}/status").read_text().splitlines() if line.startswith(kind))
    return int(line.split()[1]) / 1024


@contextlib.contextmanager
def nginx(folder: Path) -> Iterator[str]:
    """Serves folder/www."""
    port = free_port()
    (folder / "nginx.conf").write_text(NGINX.format(folder=folder, port=port))
    process = subprocess.Popen(["nginx", "-c", str(folder / "nginx.conf"), "-e", str(folder / "nginx.err")])
    try:
        wait_for(lambda: process.poll() or (folder / "nginx.pid").exists(), 60, "nginx", tolerated=())
        assert process.poll() is None, "nginx has not started"
        yield f"http://127.0.0.1:{port}"
    finally:
        process.terminate()
        process.wait()


def ask_for_blocks(gateway: str, leaves: Sequence[str]) -> None:
    """Single raw blocks over 16 connections that are kept."""
    host = gateway.removeprefix("http://")
    shares = [leaves[at::CONNECTIONS] for at in range(CONNECTIONS)]

    def work(share: Sequence[str]) -> None:
        connection = http.client.HTTPConnection(host, timeout=30)
        buffer = bytearray(2 * MIB)
        for leaf in share:
            connection.request("GET", f"/ipfs/{leaf}?format=raw", headers={"Accept": "application/vnd.ipld.raw"})
            answer = connection.getresponse()
            if answer.status != 200:
                raise RuntimeError(f"{gateway} answered {answer.status} for {leaf}")
            while answer.readinto(buffer):
                pass
        connection.close()

    with ThreadPoolExecutor(CONNECTIONS) as threads:
        list(threads.map(work, shares))


def read_both(ours: SingleNode, kubo: Kubo, root: str) -> list[Cost]:
    return [cost(fetch(f"{side.gateway}/ipfs/{root}"), side.pid) for side in (ours, kubo)]


def reading(film: Path, ours: SingleNode, kubo: Kubo, root: str) -> Iterator[Figure]:
    what = f"{size_of(film)} from our path gateway"
    read_both(ours, kubo, root)
    yield compared(f"{what} ÷ from Kubo's", [read_both(ours, kubo, root) for _ in range(PAIRS)], 1)
    if has_programs("nginx"):
        (film.parent / "www").mkdir()
        (film.parent / "www" / "film").hardlink_to(film)
        with nginx(film.parent) as server:
            mine, theirs = fetch(f"{ours.gateway}/ipfs/{root}"), fetch(f"{server}/film")
            yield speed_ratio(f"{what} ÷ from nginx", mine, theirs, 0.4, pairs=PAIRS)


def reading_first(film: Path, ours: SingleNode, kubo: Kubo, root: str) -> Figure:
    """Read after a start. We check each block, and Kubo checks nothing that it reads from its own disk."""
    pairs = []
    for _ in range(SLOW_PAIRS):
        ours.stop()
        ours.start()
        time.sleep(REST_SECONDS)
        pairs.append(read_both(ours, kubo, root))
    return compared(f"{size_of(film)} for the first time ÷ from Kubo", pairs, 1)


def single_blocks(ours: SingleNode, kubo: Kubo, root: str) -> Figure:
    leaves = [line for line in kubo("refs", "--recursive", root).split() if line.startswith("bafkrei")]
    asked = random.Random(3).choices(leaves, k=BLOCK_REQUESTS)
    pairs = [
        [cost(partial(ask_for_blocks, side.gateway, asked), side.pid) for side in (ours, kubo)] for _ in range(PAIRS)
    ]
    return compared(f"{BLOCK_REQUESTS:,} raw blocks of 1 MiB, {CONNECTIONS} connections ÷ from Kubo", pairs, 1)


def adding(film: Path, ours: SingleNode, *, is_durable: bool) -> Figure:
    """A new file each time, so that nothing is known already. They take turns in being first, and what was written before is
    on the disk when a run begins."""
    (place := film.parent / f"kubo-add-{is_durable}").mkdir()
    pairs = []
    with Kubo(KUBO, place, [], PROFILE, more=_store(is_durable=is_durable)) as kubo:
        for turn in range(SLOW_PAIRS):
            new = make_file(film.with_name("new"), film.stat().st_size // MIB)
            adds = {ours.pid: partial(ours.run, "add", new), kubo.pid: partial(kubo, "add", "--quieter", new)}
            costs = {}
            for pid in sorted(adds, reverse=bool(turn % 2)):
                os.sync()
                costs[pid] = cost(adds[pid], pid, with_command=True)
            pairs.append((costs[ours.pid], costs[kubo.pid]))
            ours.run("rm", "new", "--yes")
            ours.run("rm", "--trash", "--yes")  # or the node is full after a few turns
    return compared(f"adding {size_of(film)} ÷ ipfs add, {_kind(is_durable=is_durable)}", pairs, 1)


def _kind(*, is_durable: bool) -> str:
    return "both durable" if is_durable else "as installed (only ours is durable)"


def _store(*, is_durable: bool) -> dict[str, object]:
    """Settings for Kubo's default store; if it `is_durable`, every block is on the disk before it is acknowledged."""
    mounts = [
        {
            "mountpoint": "/blocks", "prefix": "flatfs.datastore", "type": "measure",
            "child": {"type": "flatfs", "path": "blocks", "sync": True, "shardFunc": "/repo/flatfs/shard/v1/next-to-last/2"},
        },
        {
            "mountpoint": "/", "prefix": "leveldb.datastore", "type": "measure",
            "child": {"type": "levelds", "path": "datastore", "compression": "none"},
        },
    ]  # fmt: skip
    return {"Datastore.Spec": {"type": "mount", "mounts": mounts}} if is_durable else {}


def copying(film: Path, program: Sequence[str]) -> Iterator[Figure]:
    """Time a new file from the start of its add until a second node has it. Ours sends it during the add."""
    size_bytes = film.stat().st_size
    capacity_bytes = (SLOW_PAIRS + 2) * size_bytes + SPARE_BYTES
    with contextlib.ExitStack() as stack:
        a = stack.enter_context(MeasuredNode(film.with_name("a"), capacity_bytes, program=program))
        b = stack.enter_context(MeasuredNode(film.with_name("b"), capacity_bytes, a, program=program))
        kubos = {each: _two_kubos(film.with_name(f"kubos-{each}"), stack, is_durable=each) for each in DURABILITIES}
        wait_for(lambda: len(b.status()["nodes"]) == 2 == len(a.status()["nodes"]), 120, "two nodes", tolerated=())
        turns = []
        for turn in range(SLOW_PAIRS):
            new = make_file(film.with_name("new"), size_bytes // MIB)
            turns.append((_our_copy(new, a, b, turn), {each: _their_copy(new, *kubos[each]) for each in kubos}))
    for is_durable in DURABILITIES:
        what = f"{size_of(film)} onto two nodes ÷ ipfs add and Bitswap, {_kind(is_durable=is_durable)}"
        yield compared(what, [(mine, theirs[is_durable]) for mine, theirs in turns], 1.5)


def _our_copy(file: Path, a: SingleNode, b: SingleNode, turn: int) -> Cost:
    all_bytes = (turn + 1) * file.stat().st_size

    def add_and_copy() -> None:
        a.run("add", file, "--name", f"film {turn}")
        wait_for(lambda: _has_copy(b, all_bytes), 300, "the copy", pause_seconds=0.03)

    os.sync()
    return cost(add_and_copy, a.pid, b.pid, with_command=True)


def _has_copy(node: SingleNode, size_bytes: int) -> bool:
    """Ask the node only once its segments are long enough: answering takes time from the copy."""
    if sum(segment.stat().st_size for segment in node.data_dir.rglob("*.car")) < size_bytes:
        return False
    return any(each["is_me"] and each["copy_bytes"] >= size_bytes for each in node.status()["nodes"])


def _two_kubos(folder: Path, stack: contextlib.ExitStack, *, is_durable: bool) -> list[Kubo]:
    kubos, addresses = [], [f"/ip4/127.0.0.1/tcp/{free_port()}" for _ in range(2)]
    for name, address in zip("ab", addresses, strict=True):
        (folder / name).mkdir(parents=True)
        more = {"Addresses.Swarm": [address], **_store(is_durable=is_durable)}
        kubos.append(stack.enter_context(Kubo(KUBO, folder / name, [], PROFILE, more=more)))
    kubos[1]("swarm", "connect", f"{addresses[0]}/p2p/{kubos[0]('id', '-f', '<id>').strip()}")
    return kubos


def _their_copy(file: Path, a: Kubo, b: Kubo) -> Cost:
    def add_and_copy() -> None:
        root = a("add", "--quieter", file).strip()
        b("pin", "add", "--progress=false", root)

    os.sync()
    return cost(add_and_copy, a.pid, b.pid, with_command=True)


def memory(ours: SingleNode, kubo: Kubo, rest: tuple[float, float]) -> list[Figure]:
    peaks = memory_mib(ours.pid, "VmHWM"), memory_mib(kubo.pid, "VmHWM")
    return [
        Figure("memory at rest, ours", rest[0], "MiB", None, at_least=False, detail=f"Kubo {rest[1]:.0f} MiB"),
        Figure("memory at its peak, ours", peaks[0], "MiB", None, at_least=False, detail=f"Kubo {peaks[1]:.0f} MiB"),
    ]


def serving(film: Path, ours: SingleNode, parts: Sequence[str]) -> Iterator[Figure]:
    (place := film.with_name("kubo")).mkdir()
    with Kubo(KUBO, place, [], PROFILE) as kubo:
        time.sleep(REST_SECONDS)
        rest = memory_mib(ours.pid, "VmRSS"), memory_mib(kubo.pid, "VmRSS")
        ours.run("add", film)
        root = kubo("add", "--quieter", film).strip()
        os.sync()
        reads = "reading" in parts and has_programs("curl")
        if reads:
            yield from reading(film, ours, kubo, root)
        if "blocks" in parts:
            yield single_blocks(ours, kubo, root)
        yield from memory(ours, kubo, rest)
        if reads:
            yield reading_first(film, ours, kubo, root)


def measure(film: Path, parts: Sequence[str], program: Sequence[str]) -> Iterator[Figure]:
    (place := film.with_name("node")).mkdir()
    with MeasuredNode(place, 8 * film.stat().st_size + SPARE_BYTES, program=program) as ours:
        if "reading" in parts or "blocks" in parts:
            yield from serving(film, ours, parts)
        if "adding" in parts:
            yield from (adding(film, ours, is_durable=each) for each in DURABILITIES)
    if "copying" in parts:
        yield from copying(film, program)


def main() -> int:
    parser = options(__doc__)
    parser.add_argument("--mib", type=int, default=sized(1024, 4), help="of the file (default: %(default)s)")
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS)
    add_executable_option(parser, SOURCE)
    arguments = parser.parse_args()
    if arguments.mib < 2:
        parser.error("it takes at least 2 MiB")
    if not KUBO.exists():
        leave_out("the figures that need Kubo, which `sh packaging/interop` fetches")
        return report([])
    with tempfile.TemporaryDirectory(prefix="ral-") as folder:
        film = make_file(Path(folder, "film"), arguments.mib)
        return report(collect(measure(film, arguments.only, arguments.program)))


if __name__ == "__main__":
    raise SystemExit(main())
