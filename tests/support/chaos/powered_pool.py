"""A pool of node processes whose disks keep only what an fsync has saved, and whose fsyncs a test can hold or fail.

`PoweredMachine.saved` shows what a power cut would leave now, without the cost of a restart. `cut_power` carries it out.
"""

import os
import shutil
import signal
import subprocess
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, contextmanager, suppress
from functools import cached_property
from itertools import count
from pathlib import Path

import pytest
from mounting.mounts import Mount
from pools.entrances import Entrances
from pools.spawned_pool import Machine, Pool
from waits import LIMIT_SECONDS, free_port, wait_for, wait_until_settled

from chaos import shim, writeback
from chaos.folders import DataFolder, assemble

NAMES = "names.db"
"""The prefix of the files of the table of names, for `Shim.holding_syncs`."""
TEMPTING_SECONDS = 3
"""The time that a node gets to do the wrong thing while an fsync is held. A correct node passes with any value."""

needs_compiler = pytest.mark.skipif(not shutil.which("cc"), reason="no C compiler")


class PoweredMachine(Machine):
    """`cached` is the data folder as the node sees it, including what is only in the page cache."""

    def __init__(self, folder, code, first, gateway):
        super().__init__(folder, code, first, gateway)
        self.shim, self.cached, self._journal = shim.Shim(folder / "shim"), DataFolder(self.data), folder / "journal"
        self.shim.record(writes=True)
        self._killed = None
        self.gateway_ports = {"s3": self.s3_port, "webdav": free_port()}
        tables = "".join(f"\n[gateway.{name}]\nport = {port}" for name, port in self.gateway_ports.items())
        text = self.config.read_text().replace("gateway = []", f'gateway = ["s3", "webdav"]{tables}')
        # A write must not stop waiting for a peer whose fsync is held.
        self.configure(text.replace("[node]", '[node]\nsecond_copy_wait = "30s"'))

    def environment(self):
        preloaded = self.shim.environment(self.folder.parent / "shim.so", self.data)
        return super().environment() | preloaded | {"CHAOS_JOURNAL": str(self._journal)}

    def saved(self):
        """Return a copy of the databases and segments as a power cut would leave them now."""
        copy = Path(tempfile.mkdtemp(prefix="saved-", dir=self.folder))
        (copy / "segments").mkdir()
        with self._stopped():
            lost = writeback.lost_pages(self._journal.read_bytes(), is_power_cut=True)
            for pattern in ("*.db", "*.db-wal", "segments/*.car"):
                for file in self.data.glob(pattern):
                    copied = shutil.copyfile(file, copy / file.relative_to(self.data))
                    writeback.revert(copied, lost.get(file.stat().st_ino, {}))
        return DataFolder(copy)

    def discard_copies(self):
        """Delete the folders that `saved` has made."""
        for copy in self.folder.glob("saved-*"):
            shutil.rmtree(copy)

    def cut_power(self):
        """End the node, and lose all that it has not synced."""
        self.kill()
        writeback.drop_cache(self._journal.read_bytes(), self.data, is_power_cut=True)
        self._journal.write_bytes(b"")

    def kill(self):
        self._killed = self.process if self.is_running else self._killed
        super().kill()

    def check_process(self):
        """Fail if the node has ended by itself. Print the end of its log, which pytest shows if the test has failed."""
        print(self.log_tail(20))
        assert self.is_running or self.process is self._killed, f"{self.name} has ended with {self.process.returncode}"

    @contextmanager
    def _stopped(self):
        if self.is_running:
            self.process.send_signal(signal.SIGSTOP)
            os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        try:
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)


class PoweredPool(Pool):
    """The first machine is the `writer`. The pool has the folders `plain` and `safe`, and `safe` is set to sync."""

    machine_class = PoweredMachine

    def __init__(self, **programs):
        """`programs` has the program of each machine, by the machine's name."""
        self._programs, self._numbers = programs, count()

    def __enter__(self):
        with ExitStack() as stack:
            super().__enter__()
            stack.push(super().__exit__)
            for name, program in self._programs.items():
                self.machine(name).program = program
            self.writer, *self.peers = self.members
            shim.build(self.writer.folder.parent)
            self.restore_power()
            self.writer.ask("set", path="plain", settings={"copies": 2}, create=True)
            self.writer.ask("set", path="safe", settings={"copies": 2, "sync": True}, create=True)
            self.entrances = Entrances(self.writer.client, self.writer.gateway_ports, self.writer.folder)
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_):
        self._stack.close()

    @cached_property
    def mount(self):
        """The writer's mount. It starts when it is first used."""
        return self._stack.enter_context(Mount(self.writer))

    def add_laptop(self, program):
        """Start a machine without storage, and return it."""
        laptop = self.machine("laptop")
        laptop.program = program
        laptop.run("join", self.code, "--no-storage", "--no-run")
        return laptop.start(program)

    def restore_power(self):
        """Start the machines that are off, and wait until the pool has settled."""
        if off := [machine.launch() for machine in self.members if not machine.is_running]:
            for machine in off:
                machine.wait_for(machine.is_ready, what="the node to start")
            if self.peers:
                wait_until_settled(self.members)

    def rest(self):
        """Wait until every running machine has all changes, and has synced them."""
        running = [machine for machine in self.members if machine.is_running]

        def is_at_rest():
            vector = running[0].cached.version_vector()
            if any(machine.cached.version_vector() != vector for machine in running[1:]):
                return False
            for machine in running:
                machine.discard_copies()
            return all(machine.saved().version_vector() == vector for machine in running)

        wait_for(is_at_rest, what="all changes to be synced everywhere", pause_seconds=0.4)

    def new_path(self, folder="plain"):
        return f"{folder}/file{next(self._numbers)}"

    def put(self, folder="plain", size_bytes=3000):
        """Write a new file of noise through S3, and return its path and its content."""
        path, content = self.new_path(folder), os.urandom(size_bytes)
        self.entrances.ask_s3("PUT", f"/{path}", content)
        return path, content

    def shell(self, script, stdin=b""):
        """Run commands in the mount. The test's own process opens no file there, since its children would close it."""
        command = ["sh", "-ec", f'cd "$0"; {script}', self.mount.path]
        subprocess.run(command, input=stdin, check=True, timeout=LIMIT_SECONDS)


@contextmanager
def with_fewest_syncs(machines, action, *, prefix="", patience_seconds=0.15):
    """Run `action` while the machines' fsyncs are held. Whenever it stays unanswered for `patience_seconds`, let the
    waiting fsyncs pass. Yield the number of these rounds, while all later fsyncs are still held.

    An action that needs several fsyncs in a row takes at least as many rounds. A busy machine can only add rounds.
    """
    with ThreadPoolExecutor(1) as thread, ExitStack() as holds:
        for machine in machines:
            holds.enter_context(machine.shim.holding_syncs(prefix))
        answer, round_count = thread.submit(action), 0
        while not wait([answer], 0.02).done:
            if any(each.shim.waiting_sync_count for each in machines) and not wait([answer], patience_seconds).done:
                waiting = {each.shim: each.shim.waiting_sync_count for each in machines}
                for each, sync_count in waiting.items():
                    each.pass_syncs(sync_count)
                round_count += 1
        answer.result()
        yield round_count


@contextmanager
def while_names_are_held(machine, action, seconds=TEMPTING_SECONDS):
    """Begin `action`, and yield once an fsync of the machine's names has been held for so long."""
    with ThreadPoolExecutor(1) as thread, machine.shim.holding_syncs(NAMES):
        answer = thread.submit(action)
        wait_for(lambda: machine.shim.waiting_sync_count or (answer.done() and answer.exception()))
        time.sleep(seconds)
        yield
    answer.result()


def content_in(folder, path, names=None):
    """Return a file's content from a `DataFolder`, or None if its name or a block is missing. `names` is another folder
    in which to look the name up.
    """
    with suppress(KeyError):
        return assemble((names or folder).files()[path], folder.blocks())[0]
    return None


def is_ahead(vector, other):
    """Tell whether a version vector has a change that the other one lacks."""
    return any(number > other.get(writer, 0) for writer, number in vector.items())
