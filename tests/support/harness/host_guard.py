"""Keeps the tests away from a real pool on this computer or its LAN.

- Without a private network, a test is skipped as soon as it would use multicast or one of ralnode's default ports.
- The settings, the data and the socket of the service, and of the user's own node, are hidden: opening them fails.

An audit hook stops each such call before it is made. It works in the test process and in the forks of `cli_fork`.
A test that starts the real program, which has no such hook, is skipped if that program could reach the pool.
The hook sees neither the connections that uvloop opens nor the commands in a script.
"""

import errno
import ipaddress
import os
import re
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

DEFAULT_PORTS = {80, 443, 4002, 5353, 8080, 8443, 9070, 9071, 9080, 9090, 9097, 9470, 9471, 10090}
SKIP_SHARED_ADDRESS = "uses multicast or a default port, and so needs a private network (root and iproute2)"
SKIP_UNGUARDED_NODE = "starts a node with the real program, and so needs a private network (root and iproute2)"
SKIP_SERVICE_INSTALLED = "starts the real program, which could reach the ralnode that is installed on this computer"
SKIP_STOPPED_FORK = "starts a node or command that could reach a real pool, such as through multicast or a default port"
SERVICE_PATHS = ("/etc/ralnode", "/run/ralnode", "/var/lib/ralnode")

_SOCKET_EVENTS = {"socket.bind", "socket.connect", "socket.sendto", "socket.sendmsg"}
_PROGRAM = re.compile(r"( -[mc] |/bin/)ralnode( |$)|ralnode\.cli\.main")
"""Matches a command line that starts the program through an interpreter or a wrapper."""
_ABSENT_PATH = Path("/nonexistent/ralnode")


def is_service_installed():
    return Path("/etc/ralnode").exists() or Path("/run/ralnode").exists()


def is_shared_address(host, port):
    """Tell whether a real pool may be using this address: a multicast group, or a default port on any host."""
    try:
        return port in DEFAULT_PORTS or ipaddress.ip_address(host).is_multicast
    except ValueError:
        return False


@dataclass
class HostGuard:
    """What the tests share with this computer, and the audit hook that keeps them from using it."""

    shares_network: bool
    is_service_installed: bool
    hidden_prefixes: Sequence[str]
    """The beginnings of the paths that seem not to exist."""

    def install(self, skip):
        """Guard this process until it ends. `skip` gets the reason for which a call is stopped, and must not return."""
        if self.is_service_installed:
            _hide_service()
        if self.shares_network or self.hidden_prefixes:
            sys.addaudithook(partial(self.check, skip))

    def check(self, skip, event, arguments):
        if event == "open":
            self._check_path(arguments[0])
        elif event in _SOCKET_EVENTS:
            self._check_socket(skip, *arguments)
        elif event == "subprocess.Popen":
            self._check_command(skip, arguments[1])

    def _check_path(self, path):
        if str(path).startswith(tuple(self.hidden_prefixes)):
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), str(path))

    def _check_socket(self, skip, socket, address):
        if not isinstance(address, tuple):
            self._check_path(address)
        elif self.shares_network and is_shared_address(*address[:2]):
            socket.close()  # its owner expects only OSError, and might leave it open
            skip(SKIP_SHARED_ADDRESS)

    def _check_command(self, skip, command):
        words = [os.fsdecode(word) for word in command]
        starts_program = Path(words[0]).name == "ralnode" or _PROGRAM.search(" ".join(words))
        if starts_program and self.is_service_installed:
            skip(SKIP_SERVICE_INSTALLED)
        elif starts_program and self.shares_network and "run" in words:
            skip(SKIP_UNGUARDED_NODE)


def _hide_service():
    """Hide the installed plugins and units. ralnode finds them with `stat`, which an audit hook does not see."""
    from ralnode.cli import systemd_service  # noqa: PLC0415
    from ralnode.core.plugins import directories  # noqa: PLC0415

    directories.SYSTEM_DIR = _ABSENT_PATH
    systemd_service._SYSTEMD_RUNS = _ABSENT_PATH
    systemd_service._UNIT_FILES = ()
