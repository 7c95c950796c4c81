"""A mounted file system of three machines with slow disks, what a command costs there, and ralnode as such a drive."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

from interop.gateways import GatewayPool
from measured import cpu_seconds, node_pid
from mounted import Mounted, mounted
from pairs import seconds, sized
from s3_load import Endpoint
from slow_disk import SlowDisks
from waits import is_settled, wait_for

MACHINE_COUNT = 3
SYNC_SECONDS = 0.015
_QUIET_SECONDS = sized(1.2, 0.1)
"""This outlasts the second for which a node may put off a sync."""
_QUIET_CPU_SHARE = 0.15
_STEP_SECONDS = 0.1


class JobCost(NamedTuple):
    wall_seconds: float
    cpu_seconds: float
    sync_count: float


@dataclass(frozen=True)
class Drive:
    path: Path
    """The mount on the first machine."""
    pids: Sequence[int]
    """The processes of that mount and of all servers."""
    disks: SlowDisks
    mount_on: Callable[[int], AbstractContextManager[Mounted]]
    has_copies: Callable[[], bool]
    first_status: Callable[[], Any] | None = None
    """Returns the status of the first machine, if the drive is a pool of ralnode."""

    def measure(self, work: Callable[[], object], sync_seconds: float = SYNC_SECONDS) -> JobCost:
        """Time some work on a drive that is at rest. CPU and fsyncs count until it is at rest again."""
        os.sync()
        with self.disks.delayed(sync_seconds):
            cpu_before, syncs_before = self._cpu_seconds(), self._sync_count()
            wall_seconds = seconds(work)
            self.wait_for_rest()
        cost = JobCost(wall_seconds, self._cpu_seconds() - cpu_before, self._sync_count() - syncs_before)
        assert cost.sync_count or not sync_seconds, "no fsync has reached the slow disks"
        return cost

    def wait_for_rest(self) -> None:
        """Wait until the machines are quiet, and every file has its copies."""
        wait_for(lambda: self.is_quiet() and self.has_copies(), 900, "the drive to come to rest", pause_seconds=0)

    def is_quiet(self) -> bool:
        """Watch the machines for a while, and tell whether they made no fsync and used little CPU."""
        cpu_before, syncs_before = self._cpu_seconds(), self._sync_count()
        for _ in range(round(_QUIET_SECONDS / _STEP_SECONDS)):
            time.sleep(_STEP_SECONDS)
            if self._sync_count() != syncs_before:
                return False
        return self._cpu_seconds() - cpu_before < _QUIET_CPU_SHARE * _QUIET_SECONDS

    def _cpu_seconds(self) -> float:
        return sum(map(cpu_seconds, self.pids))

    def _sync_count(self) -> int:
        return sum(self.disks.sync_counts())


@contextmanager
def our_drive(program: Sequence[str], folder: Path, capacity_bytes: int) -> Iterator[tuple[Drive, list[Endpoint]]]:
    """Yield a pool with the default of two copies, and the S3 endpoint of each machine."""
    disks = SlowDisks(folder / "disks", MACHINE_COUNT)
    pool = GatewayPool(folder, MACHINE_COUNT, capacity_bytes, program=program)
    for node, variables in zip(pool.nodes, disks.variables, strict=True):
        node.env |= variables

    def mount_on(machine: int) -> AbstractContextManager[Mounted]:
        socket, path = pool.nodes[machine].socket, folder / f"mount{machine}" / "mnt"
        variables = {"RALNODE_SOCKET": str(socket), **disks.variables[machine]}
        return mounted([*program, "mount", str(path)], path, node_pid(socket), variables)

    def has_copies() -> bool:
        return is_settled([pool.status(machine) for machine in range(MACHINE_COUNT)])

    with pool, mount_on(0) as mount:
        wait_for(lambda: pool.nodes[0].client.command("plan_regroup"), what="file groups, which a new pool has")
        pids = [*mount.pids, *(node_pid(node.socket) for node in pool.nodes)]
        endpoints = [Endpoint(int(url.rpartition(":")[2]), "all", pool.secret) for url in pool.urls]
        yield Drive(mount.path, pids, disks, mount_on, has_copies, pool.status), endpoints
