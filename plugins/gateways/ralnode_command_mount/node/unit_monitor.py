"""Reports the enabled mounts of this node that are down, their stray files, and closed SMB shares.

The monitor asks systemd, because a mount that has never started cannot report itself, and because the node's sandbox
hides some mounts from it.
"""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from ralnode.api import ConfigError, LocalError, RalnodeError
from ralnode.api.problems import MOUNT_DOWN, SMB_CLOSED, STRAY_FILES, Problem
from ralnode.control.protocol.socket_path import node_socket
from ralnode.internal.extension import NodeAccess
from ralnode.internal.jobs import Job
from ralnode.internal.system.mount_units import MountUnit, enabled_mounts
from ralnode.localfs.walk import text_of
from ralnode_command_mount.guard import stray_folders
from ralnode_command_mount.node.jobs import find_jobs
from ralnode_command_mount.smb.places import Places
from ralnode_command_mount.smb.state import read_report

_POLL_SECONDS: Final = 10.0
GRACE_SECONDS: Final = 30.0
"""The time for which a mount may be down while its node runs. It covers a start, and one restart by systemd."""


class UnitMonitor:
    """The state of the mounts' units. `problems` and `jobs` are the result of the latest look at them."""

    def __init__(self) -> None:
        self.problems: list[Problem] = []
        self.jobs: list[Job] | None = None
        self.serves_smb_users = False
        self._down_since: dict[str, float] = {}
        self._was_smb_closed = False

    async def run(self, node: NodeAccess) -> None:
        """Look at the units until cancelled. While systemd does not answer, the last result stays."""
        try:
            socket = node_socket(None, os.environ, node.data.path)
        except ConfigError:  # the node was started by hand, with --socket
            self.jobs = []
            return
        if not Places().has_systemd:
            self.jobs = []
        has_warned = False
        while True:
            await asyncio.sleep(_POLL_SECONDS)
            try:
                units, strays = await asyncio.to_thread(_survey, socket)
                smb_fault = await asyncio.to_thread(find_smb_fault, Places(), units, socket)
                self.update(units, strays, time.monotonic(), smb_fault)
                self.serves_smb_users = any(unit.name == Places().pool_unit.name for unit in units)
                self.jobs = await find_jobs(node, Places(), units)
            except (RalnodeError, OSError) as error:
                if not has_warned:
                    node.log_event("warning", f"a mount that is down may go unreported: {error}")
                has_warned = True

    def update(
        self, units: Sequence[MountUnit], strays: Sequence[Path], now_seconds: float, smb_fault: str = ""
    ) -> None:
        """Work out the problems from the enabled units, the folders with stray files, and `find_smb_fault`."""
        problems = []
        overdue = self._track_down_units(units, now_seconds)
        if overdue:
            mounts = ", ".join(f"{unit.name} at {unit.mount_point}" for unit in overdue)
            problems.append(Problem(MOUNT_DOWN, len(overdue), mounts))
        if strays:
            folders = ", ".join(text_of(str(folder)) for folder in strays)
            problems.append(Problem(STRAY_FILES, len(strays), folders))
        if smb_fault and self._was_smb_closed:  # a restart can fail one poll, so only the second in a row counts
            problems.append(Problem(SMB_CLOSED, 1, smb_fault))
        self._was_smb_closed = bool(smb_fault)
        self.problems = problems

    def _track_down_units(self, units: Sequence[MountUnit], now_seconds: float) -> list[MountUnit]:
        """Record since when each unit has been down, and return the units that have been down for `GRACE_SECONDS`."""
        down = [unit for unit in units if not unit.is_up]
        self._down_since = {unit.name: self._down_since.get(unit.name, now_seconds) for unit in down}
        return [unit for unit in down if now_seconds - self._down_since[unit.name] >= GRACE_SECONDS]


def find_smb_fault(places: Places, units: Sequence[MountUnit], socket: Path) -> str:
    """Return why SMB shares of the node at `socket` are closed, or "" if none is. `units` are its enabled mounts."""
    serves_users = any(unit.name == places.pool_unit.name for unit in units)
    has_shares = any(unit.mount_point.is_relative_to(places.mounts_dir) for unit in units)
    if not (serves_users or has_shares or places.pool_unit.exists()):
        return ""
    # These modules import the mount's protocol, which a machine without shares does not need.
    from ralnode_command_mount.smb.machine import why_samba_ignores_shares
    from ralnode_command_mount.smb.units import socket_of

    if not serves_users and places.pool_unit.exists() and socket_of(places.pool_unit) == socket:
        return "`ralnode smb enable` has not finished, or its unit was disabled (to finish it: sudo ralnode smb enable)"
    if has_shares and (reason := why_samba_ignores_shares(places)):
        return reason
    if not serves_users:
        return ""
    try:
        return read_report(places).closed_because
    except LocalError as error:
        return str(error)


def _survey(socket: Path) -> tuple[list[MountUnit], list[Path]]:
    units = [unit for unit in enabled_mounts() if unit.socket == socket]
    return units, [folder for unit in units for folder in stray_folders(unit.mount_point)]
