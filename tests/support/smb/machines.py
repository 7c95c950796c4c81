"""A machine on which the real `ralnode smb`, its root helper, its mounts, useradd and smbd run without systemd.

It has its own Samba folders, so the host's Samba stays as it is. It shares the test's network.
"""

import json
import subprocess
import tempfile
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from socket import create_connection

from pools.spawned_node import SOURCE
from services.unit_machines import UnitMachine
from waits import LIMIT_SECONDS, free_port, wait_for

from smb.hosts import SMBD

HELPER, POOL_MOUNT = "ralnode-smb-root-helper.service", "ralnode-smb-pool-users.service"
_FOLDERS = """
for folder in /etc/samba /var/lib/samba /var/cache/samba; do mount -n -t tmpfs -o mode=755 tmpfs $folder; done
mkdir -p /run/samba /var/lib/samba/private /var/log/samba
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


class SmbMachine(UnitMachine):
    """The machine, as a context manager. `socket` is its node's control socket, and `more` ends its smb.conf.

    smbd listens on `port`, and smbclient finds its local files in `folder`. `program` is the machine's ralnode.
    """

    def __init__(self, socket, more="", program=SOURCE):
        super().__init__(socket, program)
        self.port, self._more = free_port(), more

    def _set_up(self):
        self.run("sh", "-ec", _FOLDERS)
        self.path("/etc/samba/smb.conf").write_text(_CONFIG.format(port=self.port, more=self._more))
        self.run(SMBD, "--daemon")
        wait_for(lambda: create_connection(("127.0.0.1", self.port)).close() is None, tolerated=(OSError,))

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
