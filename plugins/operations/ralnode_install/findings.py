"""Finds what `ralnode install` reports after its steps: each node's disk and room, the services that are off, the next
step, and how to sign in to the page.
"""

from __future__ import annotations

import os
import sys
from dataclasses import replace
from pathlib import Path
from typing import Final

from ralnode.api import ClusterStatus, ConfigError, LocalError, RalnodeError
from ralnode.cli.client import NodeClient
from ralnode.cli.systemd_service import advice_if_stopped
from ralnode.cli.text import clean
from ralnode.internal.system.devices import mount_of
from ralnode.internal.system.layout import Layout
from ralnode.internal.system.node_room import NodeRoom, ask_room, measure_room
from ralnode.protocol.answers import PageAnswer
from ralnode.status.joining import join_fault
from ralnode_install import node_units
from ralnode_install.disk_checks import fstab_notes
from ralnode_install.disks import Disk
from ralnode_install.joining import describe_invitation
from ralnode_install.plan import Plan

_CHECK_STATUS: Final = "The service is running. To see whether your files are safe: sudo ralnode status"
_SET_UP_POOL: Final = """
The service is running. Next, make a pool. Let each further machine join before it stores files:
  sudo ralnode invite                  on the first machine: prints the join code
  sudo ralnode join                    on each of the others; or add --join to its install
  sudo ralnode user add NAME --admin   then opens the page to your other devices"""
_SMB_IS_OFF: Final = (
    "SMB is off, since uninstalling removes all shares. To serve the pool's users: sudo ralnode smb enable (with "
    "--encrypt to require encryption). To share a folder with a Unix account: sudo ralnode smb add FOLDER --user NAME"
)
_OFFSITE_IS_OFF: Final = (
    "An off-site copy is set up here, but its timer is off. To resume it: "
    "sudo systemctl enable --now ralnode-offsite.timer"
)


def find_rooms(layout: Layout, plan: Plan) -> dict[Path, NodeRoom]:
    """Return the room of each node by its configuration file, once the `plan` has been carried out.

    A stopped node is left out if the plan could not tell its folder. The plan's notes and faults then say why.
    """
    rooms = {}
    for config in layout.configs:
        try:
            disk = Disk.read(layout, config)
        except ConfigError:
            continue
        room = ask_room(disk.client)
        if room is None and disk.unit in plan.located:
            room = measure_room(disk.folder, disk.options.disk_floor_bytes)
        if room is not None:
            rooms[config] = replace(room, file_system=_file_system_of(Path(room.data_dir)))
    return rooms


def _file_system_of(folder: Path) -> str:
    try:
        return str(mount_of(folder).point)
    except LocalError, OSError:
        return ""


def describe_disk(layout: Layout, room: NodeRoom) -> list[str]:
    """Return the warnings for a main node that is on the system disk, or on a disk that is not mounted at boot."""
    folder = Path(room.data_dir)
    if not room.file_system:
        return []
    if mount_of(folder).disks & mount_of(Path("/")).disks:
        return [
            f"{folder} is on the system disk. To move the node to another disk, set data_dir in {layout.config} to a new "
            "folder there, and run: sudo ralnode install"
        ]
    return fstab_notes(folder)


def next_step(layout: Layout, disk: Path | None, *, shows_code: bool) -> str:
    """Say what the owner should do next, judging by the state of the service.

    With `shows_code`, return the command for further machines if this one is alone. It names `disk` and the join code.
    """
    if not layout.is_running_system:
        return "to start it now and at every boot: systemctl enable --now ralnode"
    if not node_units.runs_now_and_at_boot("ralnode"):
        return "Next, start the service now and at every boot: sudo ralnode install --now"
    try:
        status = NodeClient([layout.control_socket(layout.config)]).ask(ClusterStatus, "status")
    except RalnodeError:
        return advice_if_stopped()
    if len(status.nodes) > 1 or join_fault(status) is not None:
        return _CHECK_STATUS
    return describe_invitation(layout, disk) if shows_code else _SET_UP_POOL


def was_uninstalled(layout: Layout) -> bool:
    """Tell whether a service has left its data here, and is no longer installed."""
    is_installed = layout.texts()["ralnode.service"].exists() or layout.debian_program.exists()
    return bool(layout.data_dirs) and not is_installed


def describe_services_off(layout: Layout, *, is_reinstall: bool) -> list[str]:
    """Return a note for SMB and for the off-site timer, if `uninstall` may have turned them off and they are still off.

    Removed shares leave no trace, so every reinstallation on a machine with Samba gets the note on SMB.
    """
    units_dir = layout.at("/etc/systemd/system")
    notes = []
    has_samba = layout.at("/etc/samba/smb.conf").exists()
    if is_reinstall and has_samba and not any(units_dir.glob(node_units.SHARES)):
        notes.append(_SMB_IS_OFF)
    has_offsite = os.path.lexists(layout.config_dir / "offsite.env")
    if has_offsite and not os.path.lexists(units_dir / "timers.target.wants/ralnode-offsite.timer"):
        notes.append(_OFFSITE_IS_OFF)
    return notes


def describe_sign_in(layout: Layout) -> str:
    """Say how to sign in to the service's page. Return "" if the service does not run or has no page.

    The link is a credential, so only a terminal gets one. Any other output may be kept in a log.
    """
    if not layout.is_running_system:
        return ""
    client = NodeClient([layout.control_socket(layout.config)])
    try:
        answer = client.ask(PageAnswer, "page", {"action": "link" if sys.stdout.isatty() else "show"})
    except RalnodeError:
        return ""
    if not answer.link:
        return "For a link that signs you in to the page: sudo ralnode login-link"
    minutes = answer.link_seconds // 60
    return f"\nOpen the page with this one-time link (expires in {minutes} minutes):\n{clean(answer.link)}"
