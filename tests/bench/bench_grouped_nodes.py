"""What keeping each file's blocks together costs and gains on four real nodes, beside a pool that scatters them.

It measures the traffic of an add, reading large files, the repair after one loss, and the films that survive two. The
nodes share this machine's disk and talk over loopback, so no link limits a transfer.
"""

from __future__ import annotations

import os
import statistics
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from measured import cpu_seconds
from pairs import Figure, options, report, sized

from ralnode.api.limits import GIB, MIB

sys.path.append(str(Path(__file__).parents[1] / "support"))
from pools.spawned_pool import Machine, Pool
from waits import is_settled, wait_for

FILM_COUNT, FILM_BYTES = sized((36, 16 * MIB), (12, 2 * MIB))
LARGE_COUNT, LARGE_BYTES = sized((12, 64 * MIB), (1, 4 * MIB))
WORST_READ = "reading it on its slowest machine"
CAPACITY = "4 GB"
"""With this capacity the large files stay below the size from which a file is scattered."""


class Cost(NamedTuple):
    """The elapsed seconds and the CPU seconds of all nodes, for each GiB."""

    seconds: float
    cpu_seconds: float


@contextmanager
def pool_with_films(*, has_groups: bool) -> Iterator[list[Machine]]:
    with Pool() as pool:
        machines = [pool.machine(name) for name in "abcd"]
        for machine in machines:
            machine.configure(machine.config.read_text().replace("400 MB", CAPACITY))
            machine.start()
        settle(machines, 0)
        if has_groups:  # a pool whose secret was given to it begins without groups
            machines[0].ask("plan_regroup")
            settle(machines, 0)
        add_folder(machines[0], "films", FILM_COUNT, FILM_BYTES)
        settle(machines, FILM_COUNT * FILM_BYTES)
        yield machines


def add_folder(machine: Machine, name: str, count: int, size_bytes: int) -> None:
    (folder := machine.folder / name).mkdir()
    for number in range(count):
        (folder / str(number)).write_bytes(os.urandom(size_bytes))
    machine.run("add", folder)


def own_row(status: Any) -> Any:
    return next(node for node in status["nodes"] if node["is_me"])


def kept_bytes(machines: Sequence[Machine]) -> int:
    return sum(own_row(machine.status())["copy_bytes"] for machine in machines)


def settle(machines: Sequence[Machine], content_bytes: int) -> None:
    """Wait until the pool is green and keeps exactly two bytes for each byte."""

    def has_settled() -> bool:
        return kept_bytes(machines) == 2 * content_bytes and is_settled([machine.status() for machine in machines])

    wait_for(has_settled, what="two copies of everything", pause_seconds=0.5)


def received_bytes(machines: Sequence[Machine]) -> float:
    samples = [sample for machine in machines for sample in machine.ask("metrics")["metrics"]]
    return float(sum(each["value"] for each in samples if each["name"] == "ralnode_peer_received_bytes_total"))


def cost_of(action: Callable[[], object], machines: Sequence[Machine], size_bytes: int) -> Cost:
    def clocks() -> tuple[float, float]:
        return time.perf_counter(), sum(cpu_seconds(machine.process.pid) for machine in machines)

    before = clocks()
    action()
    return Cost(*((end - start) * GIB / size_bytes for start, end in zip(before, clocks(), strict=True)))


def read(machine: Machine, path: str) -> None:
    assert sum(len(frame.payload) for frame in machine.client.frames("/v1/read", {"ref": path})) >= LARGE_BYTES


def mean(costs: Sequence[Cost]) -> Cost:
    return Cost(*map(statistics.mean, zip(*costs, strict=True)))


def measure_reads(machines: Sequence[Machine]) -> dict[str, Cost]:
    """Read each large file on each machine. With groups, two of the four machines have no copy of any of its blocks."""
    by_file = [
        [cost_of(partial(read, machine, f"large/{number}"), machines, LARGE_BYTES) for machine in machines]
        for number in range(LARGE_COUNT)
    ]
    return {
        "reading a large file": mean([cost for costs in by_file for cost in costs]),
        WORST_READ: mean([max(costs) for costs in by_file]),
    }


def measure_repair(machines: Sequence[Machine]) -> Cost:
    """Kill the writer, whose cache has every block. The time counts from the moment that a node misses a copy."""
    writer, *others = machines
    lost_bytes, all_bytes = kept_bytes([writer]), kept_bytes(machines)
    writer.kill()

    def has_begun() -> bool:
        rows = [own_row(machine.status()) for machine in others]
        return bool(sum(row["planned_bytes"] for row in rows) > all_bytes - lost_bytes)

    wait_for(has_begun, pause_seconds=0.05)
    return cost_of(lambda: wait_for(lambda: kept_bytes(others) >= all_bytes, pause_seconds=0.1), others, lost_bytes)


def measure(*, has_groups: bool) -> tuple[float, dict[str, Cost]]:
    """Return the traffic for each added byte, and the costs by their names."""
    with pool_with_films(has_groups=has_groups) as machines:
        traffic = received_bytes(machines) / (FILM_COUNT * FILM_BYTES)
        add_folder(machines[0], "large", LARGE_COUNT, LARGE_BYTES)
        settle(machines, FILM_COUNT * FILM_BYTES + LARGE_COUNT * LARGE_BYTES)
        return traffic, measure_reads(machines) | {"repairing": measure_repair(machines)}


def count_survivors(*, has_groups: bool) -> int:
    """Kill the writer and one other machine, and count the films that `ralnode get` returns whole."""
    with pool_with_films(has_groups=has_groups) as (writer, second, reader, _):
        writer.kill()
        second.kill()
        reader.attempt("get", "films", "-o", out := reader.folder / "out")
        films = [film for film in (writer.folder / "films").iterdir() if (out / film.name).exists()]
        return sum(film.read_bytes() == (out / film.name).read_bytes() for film in films)


def ratio(what: str, pairs: Sequence[Sequence[float]], unit: str, bar: float | None) -> Figure:
    ratios = sorted(grouped / scattered for grouped, scattered in pairs)
    grouped, scattered = map(statistics.median, zip(*pairs, strict=True))
    detail = f"{grouped:.2f} against {scattered:.2f} {unit}; ratios {ratios[0]:.2f} to {ratios[-1]:.2f}"
    return Figure(f"{what}, with groups ÷ without", statistics.median(ratios), "×", bar, at_least=False, detail=detail)


def main() -> int:
    parser = options(__doc__)
    parser.add_argument("--pairs", type=int, default=sized(5, 1), help="how many pools of each kind to measure")
    runs = [(measure(has_groups=True), measure(has_groups=False)) for _ in range(parser.parse_args().pairs)]
    figures = [ratio("traffic of an add", [[traffic for traffic, _ in run] for run in runs], "bytes a byte", 1.25)]
    for what in runs[0][0][1]:
        bar = None if what == WORST_READ else 1.1
        seconds = [[costs[what].seconds for _, costs in run] for run in runs]
        cpu = [[costs[what].cpu_seconds for _, costs in run] for run in runs]
        figures += [ratio(f"time of {what}", seconds, "s/GiB", bar), ratio(f"CPU of {what}", cpu, "CPU s/GiB", None)]
    what, detail = f"of {FILM_COUNT} films survive two losses", f"{count_survivors(has_groups=False)} without groups"
    return report([*figures, Figure(what, count_survivors(has_groups=True), "", 22, at_least=True, detail=detail)])


if __name__ == "__main__":
    raise SystemExit(main())
