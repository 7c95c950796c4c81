"""Finds what `ralnode install` reports after its steps: each node's folder and room, and the services that are off."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from ralnode.api import ConfigError
from ralnode.internal.layout import Layout
from ralnode.internal.node_room import NodeRoom, ask_room, measure_room
from ralnode_install import node_units
from ralnode_install.disks import Disk
from ralnode_install.plan import Plan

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
        room = ask_room(disk.client, disk.folder)
        if room is None and disk.unit in plan.located:
            room = measure_room(disk.folder, disk.options.disk_floor_bytes)
        if room is not None:
            rooms[config] = room
    return rooms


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
