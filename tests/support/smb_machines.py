"""A machine on which the real `ralnode smb`, its root helper, its mounts, useradd and smbd run without systemd.

It has its own processes, /etc, /run, /mnt and Samba folders, so the host's accounts and Samba stay as they are. It shares
the test's network and /tmp, and so reaches a node of the test through its control socket.
"""

import json
import os
import subprocess
import sys
import tempfile
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path
from socket import create_connection

from smb_hosts import SMBD
from spawned_node import SOURCE
from waits import LIMIT_SECONDS, free_port, wait_for

HELPER, POOL_MOUNT = "ralnode-smb-root-helper.service", "ralnode-smb-pool-users.service"
_BOOT = """
for folder in /run /mnt /var/lib/samba /var/cache/samba /var/log; do mount -n -t tmpfs -o mode=755 tmpfs $folder; done
mkdir -p /run/etc /run/work /run/units /run/bin /run/samba /run/systemd/system /var/lib/samba/private /var/log/samba
mount -n -t overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/work overlay /etc
mkdir -p /etc/systemd/system
for folder in /etc/samba /etc/systemd/system; do mount -n -t tmpfs -o mode=755 tmpfs $folder; done
echo ready
cat; exit  # a shell that waits for a command also reaps orphans
"""
_CONFIG = """\
[global]
smb ports = {port}
interfaces = 127.0.0.1
bind interfaces only = yes
server role = standalone server
disable netbios = yes
multicast dns register = no
load printers = no
map to guest = bad user
{more}
"""


class SmbMachine:
    """The machine, as a context manager. `socket` is its node's control socket, and `more` ends its smb.conf.

    smbd listens on `port`, and smbclient finds its local files in `folder`. `program` is the machine's ralnode.
    """

    def __init__(self, socket, more="", program=SOURCE):
        self._program = program
        self.socket, self.port, self._more = socket, free_port(), more

    def __enter__(self):
        with ExitStack() as stack:
            self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="smb-")))
            command = ["unshare", "--mount", "--pid", "--mount-proc", "--kill-child", "sh", "-ec", _BOOT]
            first = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
            assert first.stdout.readline() == b"ready\n"
            self._pid = int(Path(f"/proc/{first.pid}/task/{first.pid}/children").read_text())
            systemctl = Path(__file__).with_name("small_systemctl.py")
            self.write_program("systemctl", f'exec {sys.executable} -IS {systemctl} "$@"')
            self.path("/etc/samba/smb.conf").write_text(_CONFIG.format(port=self.port, more=self._more))
            self.run(SMBD, "--daemon")
            wait_for(lambda: create_connection(("127.0.0.1", self.port)).close() is None, tolerated=(OSError,))
            self._stack = stack.pop_all()
        return self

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
        return ["nsenter", f"-t{self._pid}", "--mount", "--pid", "env", "-i", f"-C{self.folder}", *variables, *words]

    def run(self, *words, check=True, stdin=""):
        """Run a program, and return all that it prints."""
        options = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "timeout": 2 * LIMIT_SECONDS}
        done = subprocess.run(self.command(*words), input=stdin, encoding="utf-8", errors="replace", **options)
        assert not (check and done.returncode), done.stdout + self.read_logs()
        return done.stdout

    def ralnode(self, *arguments, check=True):
        return self.run(*self._program, *arguments, check=check)

    def add_account(self, name, password):
        """Add a Unix account with a Samba password, for `ralnode smb add`."""
        self.run("useradd", "--no-log-init", name)
        self.run("smbpasswd", "-s", "-a", name, stdin=f"{password}\n" * 2)

    def report(self):
        """Return the helper's latest report."""
        return json.loads(wait_for(self.path("/run/ralnode.smb/report.json").read_text, tolerated=(OSError,)))

    def wait_for_share(self, folder, user):
        """Wait until a user of the pool has the share of a folder, and return the share's name."""

        def names():
            shares = (each for each in self.report()["shares"] if each["folder"] == folder)
            return [each["name"] for each in shares if user in each["read"] + each["write"]]

        return wait_for(names, explain=lambda: f"{self.report()} {self.read_logs()}")[0]

    def smb(self, share, user, password, commands, seconds=LIMIT_SECONDS):
        """Run commands of smbclient in a new session, and return all that it prints."""
        return self.run(*self._client(share, user, password), f"--timeout={seconds}", "-c", commands, check=False)

    @contextmanager
    def session(self, share, user, password):
        """Keep an smbclient connected. Yield a function that runs one of its commands and returns the output."""
        command, numbers = self.command("stdbuf", "-i0", "-o0", *self._client(share, user, password)), count()
        with (
            tempfile.NamedTemporaryFile(dir=self.folder) as output,
            subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output, stderr=output, bufsize=0) as client,
        ):

            def run(line):
                start, mark = len(read()), f"mark{next(numbers)}"
                try:
                    client.stdin.write(f"{line}\n{mark}\n".encode())
                except BrokenPipeError:
                    client.wait()
                wait_for(lambda: f"{mark}:" in read() or client.poll() is not None, explain=read)
                return read()[start:] if client.poll() is None else f"NT_STATUS of a client that has ended: {read()}"

            read = Path(output.name).read_text
            assert "NT_STATUS" not in run("pwd"), read()
            yield run

    def _client(self, share, user, password):
        return ["smbclient", f"//127.0.0.1/{share}", f"--port={self.port}", f"--user={user}%{password}"]
