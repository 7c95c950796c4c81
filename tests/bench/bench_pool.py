"""What a pool of real nodes takes ÷ what its disks could hold, filled through its first node; and what is stored when one file of a
folder has changed ÷ that file's copies."""

from __future__ import annotations

import math
import random
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from pairs import Figure, options, report, sized

from ralnode.api import ClusterStatus, Health, RalnodeError
from ralnode_command_demo.processes import DemoCluster, DemoNode, program

sys.path.append(str(Path(__file__).parents[1] / "support"))
from waits import wait_for

MB = 1_000_000
FILE_MB = sized(5, 20)
PHOTOS = sized(60, 8)
POOLS = sized((((200, 200, 200, 200), 400), ((100, 400, 400), 450)), (((50, 50), 50),))
"""(capacities, what two copies of everything leave for files), in MB."""
WHOLE_SECONDS_MAX = 120.0


@contextmanager
def pool(capacities_mb: tuple[int, ...]) -> Iterator[DemoCluster]:
    with DemoCluster(None) as cluster:
        cluster.start([capacity * MB for capacity in capacities_mb])
        until_whole(cluster)
        yield cluster


def status(node: DemoNode) -> ClusterStatus | None:
    try:
        return node.client.ask(ClusterStatus, "status")
    except RalnodeError:
        return None


def until_whole(cluster: DemoCluster) -> ClusterStatus:
    def whole_status() -> ClusterStatus | None:
        statuses = [each for each in map(status, cluster.nodes) if each is not None]
        is_whole = all(each.health in (Health.HEALTHY, Health.FULL) for each in statuses)
        return statuses[0] if is_whole and len(statuses) == len(cluster.nodes) == len(statuses[0].nodes) else None

    return wait_for(whole_status, WHOLE_SECONDS_MAX, "the nodes to be whole", pause_seconds=0.5)


def settled_bytes(cluster: DemoCluster) -> int:
    """Return the size of all copies, once every node has what the plan gives it and no more."""

    def copy_bytes() -> int:
        nodes = until_whole(cluster).nodes
        return sum(node.copy_bytes for node in nodes) if all(n.copy_bytes == n.planned_bytes for n in nodes) else 0

    return wait_for(copy_bytes, math.inf, pause_seconds=0.5)


def add(node: DemoNode, path: Path, *, wait: bool = True) -> bool:
    arguments = [*program(), "--socket", str(node.folder / "node.sock"), "add", str(path)]
    return subprocess.run(arguments + ["--wait"] * wait, capture_output=True).returncode == 0


def taken(capacities_mb: tuple[int, ...], ideal_mb: int) -> int:
    """MB of files that got both copies, until one is refused, or has no room for its second one."""
    rng, taken_mb = random.Random(1), 0
    with pool(capacities_mb) as cluster:
        path = cluster.folder / "file"
        while True:
            is_nearly_full = taken_mb > 0.9 * ideal_mb
            size_mb = 1 if is_nearly_full else FILE_MB
            path.write_bytes(rng.randbytes(size_mb * MB))
            if not add(cluster.nodes[0], path, wait=is_nearly_full):
                return taken_mb
            taken_mb += size_mb


def changed() -> float:
    """Bytes stored more on all nodes ÷ two copies of one changed file of a folder."""
    rng = random.Random(2)
    with pool(sized((400, 400, 400), (100, 100))) as cluster:
        folder = cluster.folder / "photos"
        folder.mkdir()
        for number in range(PHOTOS):
            (folder / f"{number}.raw").write_bytes(rng.randbytes(2 * MB))
        stored = []
        for _ in range(2):
            assert add(cluster.nodes[0], folder)
            stored.append(settled_bytes(cluster))
            (folder / "7.raw").write_bytes(rng.randbytes(2 * MB))
        return (stored[1] - stored[0]) / (2 * 2 * MB)


def main() -> int:
    options(__doc__).parse_args()
    figures = []
    for capacities, ideal in POOLS:
        got = taken(capacities, ideal)
        what = f"files in a pool of {' + '.join(map(str, capacities))} MB ÷ the ideal"
        figures.append(Figure(what, got / ideal, "×", 0.95, at_least=True, detail=f"{got} of {ideal} MB"))
    what = f"stored more when 1 file of {PHOTOS} has changed ÷ its two copies"
    return report([*figures, Figure(what, changed(), "×", 1.2, at_least=False)])


if __name__ == "__main__":
    raise SystemExit(main())
