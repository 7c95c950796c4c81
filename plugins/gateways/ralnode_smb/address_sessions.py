"""Ends the SMB sessions at the pool's IP address once that has left this machine. The root helper calls this.

Linux keeps a connection whose address has gone, so Samba would keep its files open and locked for two hours. The
helper watches the address itself, since that also runs out while the unit of its lease hangs or is dead.
"""

from __future__ import annotations

import os
import signal
import sys
from contextlib import suppress
from ipaddress import IPv4Address
from pathlib import Path

from ralnode.api.lan import own_addresses


class AddressSessions:
    def __init__(self) -> None:
        self._ip: IPv4Address | None = None
        """The address at which there may be sessions."""
        self._is_starting = True

    def update(self, pool_ip: str) -> int:
        """End the sessions at an address that has left, and return their number. Raise OSError."""
        ip = IPv4Address(pool_ip) if pool_ip else None
        if self._is_starting:
            self._ip = ip
            self._is_starting = False
        addresses = own_addresses(with_v6=False) if ip or self._ip else []
        ended_count = 0
        if self._ip is not None and self._ip not in addresses:
            ended_count = end_sessions_at(self._ip)
            self._ip = None
        if ip in addresses:
            self._ip = self._ip or ip
        return ended_count


def end_sessions_at(ip: IPv4Address) -> int:
    """Kill Samba's processes that have a connection at an address, and return their number. Each client has its own.

    After SIGTERM, Samba would still carry out the deletions that a client has asked for at `close`.
    """
    sockets = _connections_at(ip)
    ended_count = 0
    for name_file in Path("/proc").glob("[0-9]*/comm") if sockets else ():
        with suppress(OSError):  # the process has ended
            if name_file.read_bytes().startswith(b"smbd") and sockets & _open_files(name_file.parent):
                os.kill(int(name_file.parent.name), signal.SIGKILL)
                ended_count += 1
    return ended_count


def _connections_at(ip: IPv4Address) -> set[str]:
    """Return the connected TCP sockets with a local address, as /proc/PID/fd names them."""
    host = f"{int.from_bytes(ip.packed, sys.byteorder):08X}:"
    sockets = (line.split() for line in Path("/proc/self/net/tcp").read_text(encoding="ascii").splitlines()[1:])
    # The fields are the number, the local and the remote address, and in tenth place the inode.
    return {f"socket:[{each[9]}]" for each in sockets if each[1].startswith(host) and not each[2].endswith(":0000")}


def _open_files(process: Path) -> set[str]:
    targets = set()
    for descriptor in (process / "fd").iterdir():
        with suppress(FileNotFoundError):  # it has just been closed
            targets.add(str(descriptor.readlink()))
    return targets
