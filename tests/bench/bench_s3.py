"""S3 beside Garage: three nodes and two copies each, in turn, in a network namespace (which needs root).

All content is new. It is written through the first node and, once the servers are at rest, read for the first time through
the second. Garage answers a write after both copies, as we do in a `sync` folder. CPU is that of all three servers, until they
are at rest again. Without Garage there are rates and no ratios.

The nodes run from the executable, as they do for users. `sh packaging/bench` builds it first; without one, this checkout runs.
"""

from __future__ import annotations

import os
import shutil
import signal
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import NamedTuple

from pairs import Figure, add_executable_option, collect, leave_out, options, positive, report, sized

sys.path.insert(0, str(Path(__file__).parents[1] / "support"))

from garage import garage_cluster
from harness import private_network
from interop.gateways import GatewayPool
from interop.tools import TOOLS, run
from measured import node_pid
from pools.spawned_node import FROZEN, SOURCE
from s3_load import Endpoint, Taken
from waits import wait_for

KIB, MIB = 1 << 10, 1 << 20
BUILT = Path(__file__).absolute().parents[2] / "dist/ralnode-dir/ralnode"
NODE_COUNT = 3
ROUNDS = 5
REST_SECONDS = 0.2
REST_CPU_SHARE = 0.1


class Load(NamedTuple):
    size_bytes: int
    clients: int
    count: int
    sync_count: int
    put_bar: float
    get_bar: float
    sync_bar: float | None

    def __str__(self) -> str:
        size = f"{self.size_bytes // MIB} MiB" if self.size_bytes >= MIB else f"{self.size_bytes // KIB} KiB"
        return f"{size}, {self.clients} at once"


LOADS = (
    Load(4 * KIB, 1, 300, 150, 1.3, 0.9, 1),
    Load(4 * KIB, 16, 960, 480, 4, 0.75, 3),
    Load(3 * MIB, 4, 16, 16, 1.8, 1.5, 1),
    Load(64 * MIB, 1, 1, 1, 1.7, 2.5, None),
)
SMALL_LOADS = (Load(4 * KIB, 4, 16, 4, 0, 0, 0), Load(3 * MIB, 1, 1, 1, 0, 0, 0))


class Cost(NamedTuple):
    """Seconds for each request."""

    elapsed: float
    servers_cpu: float
    client_cpu: float


@dataclass(frozen=True)
class Servers:
    endpoints: Sequence[Endpoint]
    pids: Sequence[int]
    has_copies: Callable[[], bool] = lambda: True

    def cpu_seconds(self) -> float:
        return sum(time.clock_gettime(~pid << 3 | 2) for pid in self.pids)  # as clock_getcpuclockid makes the id

    def is_at_rest(self) -> bool:
        before = self.cpu_seconds()
        time.sleep(REST_SECONDS)
        return self.cpu_seconds() - before < REST_CPU_SHARE * REST_SECONDS

    def measure(self, requests: Callable[[], Taken], count: int, *, writes: bool) -> Cost:
        servers = self.cpu_seconds()
        elapsed, client = requests()
        if writes:
            wait_for(lambda: self.is_at_rest() and self.has_copies(), 120, "the servers to come to rest", tolerated=())
        return Cost(elapsed / count, (self.cpu_seconds() - servers) / count, client / count)

    def write_and_read(self, bucket: str, load: Load, count: int) -> tuple[Cost, Cost]:
        folder = os.urandom(4).hex()
        files = [(f"{bucket}/{folder}/{number}", os.urandom(load.size_bytes)) for number in range(count)]
        writer, reader, *_ = self.endpoints
        put = self.measure(partial(writer.put, files, load.clients), count, writes=True)
        return put, self.measure(partial(reader.get, files, load.clients), count, writes=False)


def our_servers(pool: GatewayPool) -> Servers:
    def has_copies() -> bool:
        states = [pool.status(at) for at in range(NODE_COUNT)]
        entries = [[(entry["name"], entry["size_bytes"]) for entry in state["entries"]] for state in states]
        return states[0]["health"] == "healthy" and entries.count(entries[0]) == NODE_COUNT

    endpoints = [Endpoint(int(url.rpartition(":")[2]), "all", pool.secret) for url in pool.urls]
    endpoints[0].put([("plain", b""), ("synced", b"")], 1)
    pool.set_sync("synced")
    return Servers(endpoints, [node_pid(node.socket) for node in pool.nodes], has_copies)


def figure(what: str, ours: Sequence[Cost], theirs: Sequence[Cost], bar: float | None) -> Figure:
    """Return the median of the rounds' ratios, or our rate if there is nothing to compare with."""
    sides = [Cost(*map(statistics.median, zip(*side, strict=True))) for side in (ours, theirs) if side]
    rates = " against ".join(f"{1 / side.elapsed:,.1f}" for side in sides)
    cpu = " against ".join(f"{1000 * side.servers_cpu:.2f}" for side in sides)
    detail = f"{rates} a second; CPU for each {cpu} ms, the client's {1000 * sides[0].client_cpu:.2f}"
    if not theirs:
        return Figure(what, 1 / sides[0].elapsed, "/s", None, at_least=True, detail=detail)
    ratios = sorted(other.elapsed / own.elapsed for own, other in zip(ours, theirs, strict=True))
    detail += f"; ratios {ratios[0]:.2f} to {ratios[-1]:.2f}"
    return Figure(what, statistics.median(ratios), "×", bar, at_least=True, detail=detail)


def compare(ours: Servers, theirs: Servers | None, load: Load, rounds: int) -> list[Figure]:
    plain, synced, other = [], [], []
    for _ in range(rounds):
        plain.append(ours.write_and_read("plain", load, load.count))
        other += [theirs.write_and_read("plain", load, load.count)] if theirs else []
        synced.append(ours.write_and_read("synced", load, load.sync_count))
    their_puts, their_gets = [put for put, _ in other], [get for _, get in other]
    return [
        figure(f"GET {load}", [get for _, get in plain], their_gets, load.get_bar),
        figure(f"PUT {load}", [put for put, _ in plain], their_puts, load.put_bar),
        figure(f"PUT {load}, sync", [put for put, _ in synced], their_puts, load.sync_bar),
    ]


def enter_namespace() -> None:
    """Without `quickack` Garage waits 40 ms for an acknowledgement in each request."""
    private_network.enter()
    for route in ("127.0.0.0/8", "127.0.0.1"):
        run(f"ip route change local {route} dev lo table local scope host src 127.0.0.1 quickack 1".split())


def memory_mib(pid: int, kind: str) -> float:
    line = next(line for line in Path(f"/proc/{pid}/status").read_text().splitlines() if line.startswith(kind))
    return int(line.split()[1]) / 1024


def main() -> int:
    parser = options(__doc__)
    add_executable_option(parser, FROZEN or ((str(BUILT),) if BUILT.exists() else SOURCE))
    parser.add_argument("--rounds", type=positive, default=sized(ROUNDS, 1), help="take the median of so many")
    arguments = parser.parse_args()
    print(f"measuring {' '.join(arguments.program)}", file=sys.stderr)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # or the servers would stay
    program = shutil.which("garage", path=f"{TOOLS / 'bin'}:{os.environ['PATH']}")
    if private_network.is_permitted():
        enter_namespace()
    else:
        program = None
    if program is None:
        leave_out("the comparison with Garage, which needs root; `sh packaging/bench s3` fetches it")
    with tempfile.TemporaryDirectory(prefix="s3-") as name, ExitStack() as stack:
        pool = GatewayPool(Path(name) / "ours", NODE_COUNT, 4_000_000_000, program=arguments.program)
        ours, theirs = our_servers(stack.enter_context(pool)), None
        if program is not None:
            theirs = Servers(*stack.enter_context(garage_cluster(Path(program), Path(name), NODE_COUNT, "plain")))
        idle = [memory_mib(pid, "VmRSS") for pid in ours.pids]
        loads = sized(LOADS, SMALL_LOADS)
        figures = collect(each for load in loads for each in compare(ours, theirs, load, arguments.rounds))
        peak = max(memory_mib(pid, "VmHWM") - before for pid, before in zip(ours.pids, idle, strict=True))
    figures.append(Figure("a node's memory above idle, at peak", peak, "MiB", 90, at_least=False))
    return report(figures)


if __name__ == "__main__":
    raise SystemExit(main())
