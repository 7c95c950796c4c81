"""Writes and removes the systemd unit of the lease. Its file is root's record of the address that it has accepted."""

from __future__ import annotations

import os
from contextlib import closing
from ipaddress import IPv4Address
from pathlib import Path
from typing import Final

from ralnode.api import LocalError, OccupiedError, RefusedError, UnavailableError
from ralnode.api.files import atomic_write
from ralnode.internal.system import units
from ralnode.internal.system.layout import Layout
from ralnode.internal.system.units import program_for_units
from ralnode_address.lease.arp import ArpLink
from ralnode_address.lease.subnet import find_device

_UNIT: Final = """\
# `ralnode address set --ip` rewrites this file. Make your changes with `systemctl edit`.
[Unit]
Description=The address {ip} of the ralnode pool, while this machine holds the pool's name
StartLimitIntervalSec=0

[Service]
Type=exec
Environment=RALNODE_PLUGINS=
ExecStart={command}
WatchdogSec=20s
WatchdogSignal=SIGKILL
NotifyAccess=all
Restart=always
RestartSec=2s
TimeoutStopSec=10s
MemoryMax=256M
# The unit sends ARP packets, changes one address, and opens the node's control socket.
CapabilityBoundingSet=CAP_NET_RAW CAP_NET_ADMIN CAP_DAC_OVERRIDE
RestrictAddressFamilies=AF_PACKET AF_NETLINK AF_UNIX AF_INET AF_INET6
IPAddressDeny=any
NoNewPrivileges=yes
PrivateTmp=yes
ProtectSystem=strict
ProtectHome=read-only
ProtectKernelModules=yes
ProtectKernelTunables=yes
ProtectControlGroups=yes

[Install]
WantedBy=multi-user.target
"""


def check_machine(layout: Layout, ip: IPv4Address, *, is_pools_address: bool) -> None:
    """Raise RalnodeError unless this machine can accept an address. One that the pool has already may be in use."""
    require_root("--ip")
    if not layout.is_running_system:
        raise UnavailableError("--ip needs systemd, which is not running on this machine. Nothing was changed")
    try:
        device = find_device(ip, may_be_here=is_pools_address)
    except RefusedError as error:
        raise RefusedError(f"{error}. Nothing was changed. Choose an unused address of your network") from None
    if is_pools_address:
        return
    try:
        with closing(ArpLink(device, ip)) as link:
            occupant = link.find_occupant(counts_probes=False)  # the other machines may be running the same command
    except OSError as error:
        raise LocalError(f"cannot ask the network who has {ip}: {error}. Nothing was changed") from None
    if occupant:
        raise OccupiedError(
            f"the device with the MAC address {occupant} has {ip}. Nothing was changed. Choose an unused address"
        )


def require_root(purpose: str) -> None:
    if os.geteuid() != 0:
        raise RefusedError(f"{purpose} needs root. Nothing was changed. Run it with sudo")


def install(layout: Layout, ip: IPv4Address, socket_path: Path) -> None:
    """Accept an address, now and at every boot. A unit that runs with it already keeps its lease. Raises LocalError."""
    words = [*program_for_units(), "address", "lease", str(ip), f"--socket={socket_path}"]
    text = _UNIT.format(ip=ip, command=" ".join(map(units.quoted, words)))
    unit = layout.lease_unit
    try:
        if not unit.exists() or unit.read_text(encoding="utf-8") != text:
            units.systemctl("stop", unit.name, may_fail=True)
            atomic_write(unit, text.encode(), 0o644)
    except OSError as error:
        raise LocalError(f"cannot write {unit}: {error}. Repeat this command") from None
    units.reload_units()
    units.start_now_and_at_boot(unit.name)
