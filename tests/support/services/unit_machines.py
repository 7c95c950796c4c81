"""A machine on which ralnode's units run without systemd; small_systemctl.py starts them.

It has its own processes, /etc, /run, /mnt and /var/log, so the host's accounts and mounts stay as they are. It shares
the test's /tmp, and so reaches a node of the test through its control socket.
"""

import os
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from pools.spawned_node import SOURCE
from waits import LIMIT_SECONDS

_BOOT = """
for folder in /run /mnt /var/log; do mount -n -t tmpfs -o mode=755 tmpfs $folder; done
mkdir -p /run/etc /run/work /run/units /run/bin /run/systemd/system
mount -n -t overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/work overlay /etc
mkdir -p /etc/systemd/system
mount -n -t tmpfs -o mode=755 tmpfs /etc/systemd/system
echo ready
cat; exit  # a shell that waits for a command also reaps orphans
"""
SYSTEMCTL = f'exec {sys.executable} -IS {Path(__file__).with_name("small_systemctl.py")} "$@"'


class UnitMachine:
    """The machine, as a context manager. `socket` is its node's control socket, and `program` is its ralnode.

    Programs run in `folder`.
    """

    NAMESPACES = ("--mount", "--pid")

    def __init__(self, socket, program=SOURCE):
        self.socket = socket
        self._program = program

    def __enter__(self):
        with ExitStack() as stack:
            self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="host-")))
            command = ["unshare", *self.NAMESPACES, "--mount-proc", "--kill-child", "sh", "-ec", _BOOT]
            first = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
            assert first.stdout.readline() == b"ready\n"
            self._pid = int(Path(f"/proc/{first.pid}/task/{first.pid}/children").read_text())
            self.write_program("systemctl", SYSTEMCTL)
            self._set_up()
            self._stack = stack.pop_all()
        return self

    def _set_up(self):
        """Add a subclass's files and services to the machine, which has just booted."""

    def __exit__(self, *_):
        with self._stack:  # closing the first process's input ends all processes
            assert "Traceback" not in self.read_logs(), self.read_logs()

    def path(self, path):
        """Return the path at which the test reaches a file of the machine."""
        return Path(f"/proc/{self._pid}/root{path}")

    def read_logs(self):
        return "".join(log.read_text() for log in self.path("/run/units").glob("*.log"))

    def write_program(self, name, script):
        """Put a script in front of the program with this name, and return its file."""
        draft = self.path("/run/bin/draft")
        draft.write_text(f"#!/bin/sh\n{script}\n")
        draft.chmod(0o755)
        return draft.rename(draft.with_name(name))

    def command(self, *words):
        """Return the command line that runs a program on the machine."""
        variables = [f"PATH=/run/bin:{os.environ['PATH']}:/usr/sbin", f"HOME={self.folder}", "LC_ALL=C.UTF-8"]
        variables += [f"RALNODE_SOCKET={self.socket}", "COLUMNS=300"]
        return ["nsenter", f"-t{self._pid}", *self.NAMESPACES, "env", "-i", f"-C{self.folder}", *variables, *words]

    def run(self, *words, check=True, stdin=""):
        """Run a program, and return all that it prints."""
        options = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "timeout": 2 * LIMIT_SECONDS}
        done = subprocess.run(self.command(*words), input=stdin, encoding="utf-8", errors="replace", **options)
        assert not (check and done.returncode), done.stdout + self.read_logs()
        return done.stdout

    def ralnode(self, *arguments, check=True):
        return self.run(*self._program, *arguments, check=check)
