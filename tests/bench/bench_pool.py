"""What a pool of real nodes takes ÷ what its disks could hold, filled through its first node; and what is stored when one file of a
folder has changed ÷ that file's copies."""

from __future__ import annotations

import random
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from pairs import Figure, options, report, sized

from ralnode.api import ClusterStatus, Health, RalnodeError
from ralnode_command_demo.processes import DemoCluster, DemoNode, program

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
    deadline = time.monotonic() + WHOLE_SECONDS_MAX
    while time.monotonic() < deadline:
        seen = [each for each in map(status, cluster.nodes) if each is not None]
        is_whole = all(each.health in (Health.HEALTHY, Health.FULL) for each in seen)
        if is_whole and len(seen) == len(cluster.nodes) == len(seen[0].nodes):
            return seen[0]
        time.sleep(0.5)
    raise SystemExit("the nodes are not whole")


def settled_bytes(cluster: DemoCluster) -> int:
    """Of all copies, once every node has what the plan gives it and no more."""
    while True:
        nodes = until_whole(cluster).nodes
        copy_bytes = sum(node.copy_bytes for node in nodes)
        if copy_bytes and all(node.copy_bytes == node.planned_bytes for node in nodes):
            return copy_bytes
        time.sleep(0.5)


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
