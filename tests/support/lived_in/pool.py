"""`LivedPool` is a pool of real nodes of one version, with its entrances, its clock and a ledger of its files."""

import subprocess
import tempfile
import time
from collections import Counter
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import NamedTuple

from chaos.auditor import COPIES
from chaos.folders import DataFolder, assemble
from chaos.ledger import digest_of, is_within
from chaos.shim import Shim
from harness.cpu_time import cpu_seconds
from mounting.mounts import Mount
from pools.entrances import Entrances
from pools.spawned_pool import Pool, write_tree
from waits import LIMIT_SECONDS

from lived_in.verdict import Answer
from ralnode.api import StorageFullError, UnavailableError
from ralnode.identity.identity import stored_secret
from ralnode.identity.join_code import JoinCode

ENTRANCES = ("webdav", "s3", "mount", "cli")
WRITERS = ("attic", "cellar")
"""The machines that take the writes."""
DESKTOP = "desktop"
"""The machine that is switched off for a while."""


class Progress(NamedTuple):
    """How far a node has carried out its plan."""

    plan_digest: str
    copy_bytes: int
    missing_count: int


class _OwnEntrances(Entrances):
    """The entrances of a `Machine`. The command line and the mount are those of that machine's own version."""

    def __init__(self, machine):
        ports = {"s3": machine.s3_port, "webdav": machine.webdav_port}
        super().__init__(machine.client, ports, machine.folder, f"{machine.name}-")
        self._machine = machine
        self._mounted = Mount(machine).start()
        self.mount_pid = self._mounted.process.pid

    def add_folder(self, name, files):
        self._add(write_tree(self._folder / "in" / name, files))

    def _cli(self, path, data, _halfway):
        folder, _, name = path.rpartition("/")
        file = self._folder / "upload"
        file.write_bytes(data)
        self._add(file, "--to", folder, "--name", name)

    def _add(self, *arguments):
        invocation = self._machine.invocation("add", *arguments)
        done = subprocess.run(**invocation, capture_output=True, text=True, timeout=LIMIT_SECONDS)
        if done.returncode:
            raise (StorageFullError if done.returncode == StorageFullError.exit_code else AssertionError)(done.stderr)

    def make_bucket(self, name):
        self.ask_s3("PUT", f"/{name}")

    def _has_top(self, _path):
        """The history makes its folders beforehand, so that no write pays for a status."""
        return True


class LivedPool:
    """A context manager that runs `program` on machines with these capacities, which are given by name.

    `library` is the compiled shim that moves the clocks.
    """

    def __init__(self, program, capacities, library):
        self._program = program
        self._capacities = capacities
        self._library = library
        self._ended_cpu_seconds = 0.0
        self._files = {}
        """The size and the digest of each acknowledged file that has not been deleted, by its path."""

    def __enter__(self):
        with ExitStack() as stack:
            self._pool = stack.enter_context(Pool())
            clock_folder = stack.enter_context(tempfile.TemporaryDirectory())
            self._shim = Shim(Path(clock_folder) / "clock")
            self._machines = {}
            self._pool.code = ""
            for name, capacity_bytes in self._capacities.items():
                self._machines[name] = self._start_machine(name, capacity_bytes)
            self._pool.wait_until_connected()
            self._entrances = {}
            for name in WRITERS:
                self._entrances[name] = _OwnEntrances(self._machines[name])
                stack.callback(self._entrances[name].close)
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_):
        self._stack.close()

    def _start_machine(self, name, capacity_bytes):
        """Start a new machine. The first one founds the pool itself, since only then does it get a new pool's features."""
        machine = self._pool.machine(name, gateway="s3")
        machine.is_founder = False  # That flag only simulates a founding, and works only for this checkout.
        machine.s3_port = int(machine.gateway_url.rpartition(":")[2])
        machine.add_webdav()
        machine.configure(machine.config.read_text().replace("400 MB", f"{capacity_bytes} B"))
        machine.variables |= self._shim.environment(self._library)
        machine.start(self._program)
        if not self._pool.code:
            self._pool.code = JoinCode(stored_secret(machine.data)).encode()
        return machine

    def make_folder(self, name):
        self._entrances[WRITERS[0]].make_bucket(name)

    def write(self, machine, entrance, path, data):
        """Write a new file, and return the answer."""
        level_bytes = self.level_bytes() + len(data)
        began = time.monotonic()
        try:
            self._entrances[machine].write(entrance, path, data)
        except (StorageFullError, UnavailableError) as error:
            return Answer(time.monotonic() - began, level_bytes, " ".join(str(error).split()) or repr(error))
        seconds = time.monotonic() - began
        self._files[path] = len(data), digest_of(data)
        return Answer(seconds, level_bytes)

    def add_folder(self, name, files):
        """Add a folder of files with one command, which must succeed."""
        self._entrances[WRITERS[0]].add_folder(name, files)
        for path, data in files.items():
            self._files[f"{name}/{path}"] = len(data), digest_of(data)

    def remove(self, folder, *flags):
        self._machines[WRITERS[0]].run("rm", folder, *flags)
        self._files = {path: file for path, file in self._files.items() if not is_within(path, folder)}

    def pass_days(self, count):
        self._shim.pass_days(count)
        for entrances in self._entrances.values():
            entrances.ahead_seconds = self._shim.ahead_seconds

    def switch_off(self):
        desktop = self._machines[DESKTOP]
        self._ended_cpu_seconds += cpu_seconds(desktop.process.pid)
        desktop.stop()

    def switch_on(self):
        self._machines[DESKTOP].start(self._program)

    def level_bytes(self):
        """Return the size of the files, without the trash."""
        return sum(size_bytes for size_bytes, _ in self._files.values())

    def free_bytes(self):
        """Return how much further content the pool says that it can hold."""
        return self._machines[WRITERS[0]].status()["storable_bytes"]

    def trash_bytes(self):
        return self._machines[WRITERS[0]].status()["trash_bytes"]

    def cpu_seconds(self):
        """Return the CPU time that the nodes and the mounts have used so far."""
        pids = [machine.process.pid for machine in self._running()]
        pids += [entrances.mount_pid for entrances in self._entrances.values()]
        return self._ended_cpu_seconds + sum(map(cpu_seconds, pids))

    def _running(self):
        return [machine for machine in self._machines.values() if machine.is_running]

    def read_progress(self):
        """Return the `Progress` of each running node, or None while the nodes have no plan for exactly these machines."""
        statuses = [machine.status() for machine in self._running()]
        running = {status["me"] for status in statuses}
        progress = []
        for status in statuses:
            if not status["plan_agreement"] or not all(_is_state_noticed(node, running) for node in status["nodes"]):
                return None
            own = next(node for node in status["nodes"] if node["is_me"])
            progress.append(Progress(status["plan_digest"], own["copy_bytes"], own["missing_count"]))
        return progress

    def describe(self):
        return "\n".join(f"{each.status()['nodes']}\n{each.log_tail()}" for each in self._running())

    def safe_files(self):
        """Read the data folders, and return the size of each file that they hold whole with its copies, by its path."""
        folders = [DataFolder(machine.data) for machine in self._machines.values()]
        blocks = {}
        copy_counts = Counter()
        name_counts = Counter()
        for folder in folders:
            blocks |= folder.blocks()
            copy_counts.update(folder.copies())
            name_counts.update(folder.files().items())
        safe = {}
        for (path, root), name_count in name_counts.items():
            if path not in self._files or name_count < COPIES:
                continue
            with suppress(KeyError):  # No folder has one of the blocks.
                content, cids = assemble(root, blocks)
                is_whole = (len(content), digest_of(content)) == self._files[path]
                if is_whole and all(copy_counts[cid] >= COPIES for cid in cids):
                    safe[path] = len(content)
        return safe


def _is_state_noticed(node, running):
    """Tell whether a status shows a running node as online, or a stopped node as offline and out of the plan."""
    if node["id"] in running:
        return node["liveness"] == "alive"
    return node["liveness"] == "dead" and node["repair_in_seconds"] is None
