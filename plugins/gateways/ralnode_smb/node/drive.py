"""Judges whether this machine could serve the users' SMB shares at the pool's address.

That needs the root helper, the mount and Samba. The helper reports itself, the mount is connected to this node, and the
kernel lists Samba's sockets.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from functools import partial
from itertools import islice, takewhile
from pathlib import Path
from typing import Final

from ralnode.access.smb_passwords import KEYS_OWNER
from ralnode.internal.extension import NodeAccess
from ralnode.internal.pool_drive import SMB_PORT, Drive
from ralnode_smb.messages import ServingParams
from ralnode_smb.node.pool_names import write_pool_names
from ralnode_smb.places import Places

_SILENCE_SECONDS_MAX: Final = 35.0
"""The time after which a silent helper counts as gone. Its shares stay open until systemd ends it, after 30 seconds."""
_LISTENING: Final = "0A"
"""The state of a listening socket in /proc/net/tcp, which lists all those first."""
_LOOPBACK: Final = ("0100007F", "00000000000000000000000001000000")


class DriveMonitor:
    """The state of the users' shares on this machine. `is_mounted` tells whether their mount is working."""

    def __init__(self, node: NodeAccess, is_mounted: Callable[[], bool]) -> None:
        self.report = ServingParams()
        """The helper's latest report."""
        self.requires_encryption: bool | None = None
        """Whether the shares refuse clients that do not encrypt; None until the helper has said so."""
        self._node = node
        self._is_mounted = is_mounted
        self._reported_at = float("-inf")
        self._servers: frozenset[str] = frozenset()
        self._servers_change_count: int | None = None

    async def take_report(self, report: ServingParams) -> None:
        """Note the helper's report, and record its new names. Raise RalnodeError if they cannot be stored now."""
        self.report = report
        self._reported_at = time.monotonic()
        if report.requires_encryption is not None:
            self.requires_encryption = report.requires_encryption
        if report.unrecorded and not self._node.catch_up.is_behind():  # the pool may have names that have not arrived
            names = {share.folder: share.name for share in report.unrecorded}
            await self._node.namespace.change(partial(write_pool_names, names_by_folder=names))

    async def servers(self) -> frozenset[str]:
        """Return the ids, in hexadecimal, of the members that have SMB enabled for the users."""
        change_count = self._node.namespace_db.change_count
        if change_count != self._servers_change_count:
            self._servers = frozenset(await self._node.api.pool_settings(KEYS_OWNER))
            self._servers_change_count = change_count
        return self._servers & {info.id.hex() for info in self._node.engine.nodes()}

    async def describe(self, *, needs_all_addresses: bool) -> Drive:
        servers = await self.servers()
        if self._node.identity.id.hex() not in servers:
            return Drive(bool(servers), "SMB is not enabled; run `sudo ralnode install --standby` there")
        closed_because = await self._why_closed(needs_all_addresses=needs_all_addresses)
        return Drive(True, closed_because, self.report.users, self.report.conflict, self.report.refused_ip)

    async def _why_closed(self, *, needs_all_addresses: bool) -> str:
        if time.monotonic() - self._reported_at > _SILENCE_SECONDS_MAX:
            return "its helper for SMB is not running; run `sudo ralnode smb enable` there"
        if self.report.closed_because:
            return f"its shares are closed: {self.report.closed_because}"
        if not self._is_mounted():
            return f"the mount of its shares is down; run `sudo systemctl restart {Places().pool_unit.stem}` there"
        hosts = await asyncio.to_thread(_listening_hosts, SMB_PORT)
        if not hosts:
            return "Samba is not running; run `sudo systemctl enable --now smbd` there"
        has_wildcard = any(not int(host, 16) for host in hosts)
        if not has_wildcard and (needs_all_addresses or hosts.issubset(_LOOPBACK)):
            return (
                "Samba listens only at some addresses; remove `bind interfaces only` from its smb.conf, and run "
                "`sudo systemctl restart smbd` there"
            )
        return ""


def _listening_hosts(port: int) -> set[str]:
    """Return the addresses, in the kernel's hexadecimal form, at which any program listens on a TCP port. This blocks."""
    hosts = set()
    for table in ("tcp", "tcp6"):
        try:
            with Path("/proc/self/net", table).open(encoding="ascii") as lines:
                sockets = (line.split() for line in islice(lines, 1, None))
                addresses = [fields[1] for fields in takewhile(lambda fields: fields[3] == _LISTENING, sockets)]
        except FileNotFoundError:  # the kernel has no IPv6
            continue
        hosts |= {address.partition(":")[0] for address in addresses if address.endswith(f":{port:04X}")}
    return hosts
