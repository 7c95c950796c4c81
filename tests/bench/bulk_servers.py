"""The servers that bench_bulk.py compares, each as three machines with two copies, and what some work costs there."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from drives import MACHINE_COUNT
from interop.gateways import GatewayPool, is_open
from measured import cpu_seconds, node_pid
from mounted import Mounted, mounted
from pairs import seconds, sized
from pools.spawned_node import end_all
from s3_load import Endpoint
from smb.hosts import Samba
from waits import is_settled, wait_for

from ralnode.identity.identity import KEY_FILE
from ralnode_command_mount.client.file_numbers import NUMBERS_VARIABLE
from ralnode_command_mount.client.presentation import SMB_VARIABLE
from ralnode_smb.options import share_options
from ralnode_smb.places import Places

_QUIET_SECONDS, _QUIET_CPU_SHARE = sized((1.2, 0.08), (0.1, 0.5))
"""The time outlasts the second for which a node may put off a sync."""


class Cost(NamedTuple):
    wall_seconds: float
    cpu_seconds: float


@dataclass(frozen=True)
class Servers:
    """Some processes that store files. `pids` lists them anew at each call."""

    pids: Callable[[], Sequence[int]]
    has_copies: Callable[[], bool] = lambda: True

    def with_mount(self, mount: Mounted) -> Servers:
        return Servers(lambda: [*self.pids(), *mount.pids], self.has_copies)

    def measure_write(self, work: Callable[[], object]) -> Cost:
        """Time some work. CPU counts until the copies are made and the servers are quiet."""
        os.sync()
        before = self._cpu_seconds()
        wall_seconds = seconds(work)
        return Cost(wall_seconds, self.wait_for_rest() - before)

    def copy(self, folder: Path, source: Path) -> Cost:
        """Copy a file or a folder into a folder of these servers."""
        return self.measure_write(lambda: subprocess.run(["cp", "-a", source, folder], check=True))

    def read(self, folder: Path, source: Path) -> Cost:
        """Read the copy of a file past the kernel's cache of the mount, and then check its bytes."""
        path = folder / source.name
        subprocess.run(["dd", f"if={path}", "iflag=nocache", "count=0", "status=none"], check=True)
        cost = self.measure_read(lambda: subprocess.run(["cat", path], stdout=subprocess.DEVNULL, check=True))
        subprocess.run(["cmp", source, path], check=True)
        return cost

    def put(self, s3: Endpoint, bucket: str, source: Path) -> Cost:
        files = [(f"{bucket}/{source.name}", source.read_bytes())]
        return self.measure_write(lambda: s3.put(files, 1))

    def get(self, s3: Endpoint, bucket: str, source: Path) -> Cost:
        """Download the copy of a file. The time leaves out the client's check of its bytes."""
        files, taken = [(f"{bucket}/{source.name}", source.read_bytes())], []
        cost = self.measure_read(lambda: taken.append(s3.get(files, 1)))
        return cost._replace(wall_seconds=taken[0].seconds)

    def measure_read(self, work: Callable[[], object]) -> Cost:
        """Time some work that leaves nothing to do afterwards."""
        before = self._cpu_seconds()
        return Cost(seconds(work), self._cpu_seconds() - before)

    def wait_for_rest(self) -> float:
        """Return the CPU time at rest. It leaves out the last question for the copies, which would distort a short job."""
        readings = []

        def is_at_rest() -> bool:
            is_quiet = self._is_quiet()
            readings.append(self._cpu_seconds())
            return is_quiet and self.has_copies()

        wait_for(is_at_rest, 900, "the servers to rest", pause_seconds=0)
        return readings[-1]

    def _is_quiet(self) -> bool:
        before = self._cpu_seconds()
        time.sleep(_QUIET_SECONDS)
        return self._cpu_seconds() - before < _QUIET_CPU_SHARE * _QUIET_SECONDS

    def _cpu_seconds(self) -> float:
        return sum(map(cpu_seconds, self.pids()))


class BulkPool:
    """A pool of ralnode. With `twin`, its nodes have the keys of that pool, so that both place each file alike."""

    def __init__(
        self,
        program: Sequence[str],
        folder: Path,
        capacity_bytes: int,
        twin: BulkPool | None = None,
        *,
        has_page: bool = False,
    ) -> None:
        self.program = program
        self.folder = folder
        self.gateways = GatewayPool(folder, MACHINE_COUNT, capacity_bytes, program=program, has_page=has_page)
        self.nodes = self.gateways.nodes
        self.servers = Servers(self._node_pids, self._has_copies)
        self._mount_count = 0
        for node, original in zip(self.nodes, twin.nodes if twin else (), strict=False):
            (node.folder / "data").mkdir(mode=0o700, parents=True)
            shutil.copy(original.folder / "data" / KEY_FILE, node.folder / "data")

    @contextmanager
    def running(self) -> Iterator[BulkPool]:
        with self.gateways:
            wait_for(lambda: self.nodes[0].ask("plan_regroup"), what="file groups, which a new pool has")
            yield self

    def restart(self) -> None:
        """Start all nodes anew, so that they remember no block as checked and have given back their memory."""
        end_all(self.nodes)
        for node in self.nodes:
            node.launch()
        wait_for(lambda: all(map(is_open, self.gateways.urls)), what="the gateways to open")
        wait_for(self._has_copies, what="the pool to settle", explain=self._describe)
        self.servers.wait_for_rest()

    def s3(self, machine: int) -> Endpoint:
        return Endpoint(int(self.gateways.urls[machine].rpartition(":")[2]), "all", self.gateways.secret)

    def mount_on(self, machine: int, *, for_smb: bool = False) -> AbstractContextManager[Mounted]:
        self._mount_count += 1
        path = self.folder / f"mount{self._mount_count}" / "mnt"
        socket = self.nodes[machine].socket
        variables = {name: value for name, value in os.environ.items() if name.startswith("OPENSSL_")}
        variables["RALNODE_SOCKET"] = str(socket)
        if for_smb:
            variables |= {SMB_VARIABLE: "1", NUMBERS_VARIABLE: str(path.parent / "numbers.db")}
        return mounted([*self.program, "mount", str(path)], path, node_pid(socket), variables)

    def planned_counts(self) -> list[int]:
        """Return the number of blocks that the plan gives to each machine."""
        counts = {node["name"]: node["planned_count"] for node in self.gateways.status()["nodes"]}
        return [counts[node.name] for node in self.nodes]

    def _node_pids(self) -> list[int]:
        return [node.process.pid for node in self.nodes]

    def _describe(self) -> str:
        return " ".join(self.gateways.status(machine)["sentence"] for machine in range(MACHINE_COUNT))

    def _has_copies(self) -> bool:
        return is_settled([self.gateways.status(machine) for machine in range(MACHINE_COUNT)])


@dataclass(frozen=True)
class Share:
    """A Samba that shares one folder, and the servers behind that folder."""

    samba: Samba
    servers: Servers

    def put(self, source: Path) -> Cost:
        return self._transfer(self.servers.measure_write, f"put {source} {source.name}", source)

    def get(self, source: Path) -> Cost:
        return self._transfer(self.servers.measure_read, f"get {source.name} /dev/null", source)

    def _transfer(self, measure: Callable[[Callable[[], object]], Cost], command: str, source: Path) -> Cost:
        """Run a command of smbclient. The time is the one that it reports, which leaves out its connecting."""
        outputs = []
        before = self.samba_cpu_seconds()
        cost = measure(lambda: outputs.append(self.samba.run("share", "root", command)))
        rate = re.search(r"\(average ([\d.]+) (?:kb/s|kB/s|KiloBytes/sec)\)", outputs[0])
        assert rate and "NT_STATUS" not in outputs[0], outputs[0]
        time.sleep(_QUIET_SECONDS / 4)  # the connection's smbd ends
        wall_seconds = source.stat().st_size / 1024 / float(rate[1])
        return Cost(wall_seconds, cost.cpu_seconds + self.samba_cpu_seconds() - before)

    def samba_cpu_seconds(self) -> float:
        """Return the CPU time of the first smbd, and of its children that have ended."""
        fields = Path(f"/proc/{self.samba.process.pid}/stat").read_text().rpartition(")")[2].split()
        return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")


@contextmanager
def shared(path: Path, home: Path, servers: Servers | None = None) -> Iterator[Share]:
    """Share a folder with the options of `ralnode smb`. Without `servers`, it is a local folder."""
    options = {"path": path, "shadow:mountpoint": path, "read only": "no"}
    options |= share_options(is_time_machine=False, has_native_names=True, has_lookup_module=servers is not None)
    (home / "etc/samba").mkdir(parents=True)
    section = "\n".join(["[share]", *(f"{key} = {value}" for key, value in options.items())])
    with Samba(Places(home), ["root"], section) as samba:
        yield Share(samba, servers or Servers(list))


def memory_mib(pid: int, field: str) -> float:
    """Return a field of /proc/PID/status, such as VmRSS or VmHWM."""
    return int(re.findall(rf"{field}:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) / 1024


def reset_peaks(pids: Sequence[int]) -> None:
    for pid in pids:
        Path(f"/proc/{pid}/clear_refs").write_text("5")
