"""Starts a node again when its disk, or the stick with its key, is mounted.

ralnode-waker.service runs `ralnode --wake-nodes /` as root. No node could do this itself: systemd stops a node whose mount
has gone, and the sandbox of a node that still runs keeps showing it the former disk.
"""

from __future__ import annotations

import os
import select
import sys
from pathlib import Path

from ralnode.identity.fscrypt import is_locked
from ralnode.identity.move_marker import is_occupied
from ralnode.internal.system import units
from ralnode.internal.system.access import configured_path
from ralnode.internal.system.layout import Layout


def main(root: Path) -> None:
    """Check the nodes after each change of the mounts. Return if all nodes are in their units' state folders."""
    waker = Waker(Layout(root))
    with Path("/proc/self/mountinfo").open("rb") as mounts:
        changes = select.poll()
        changes.register(mounts, select.POLLPRI)
        while waker.check():
            changes.poll()


class Waker:
    """Remembers the disks and the key file, so that only their return starts a node."""

    def __init__(self, layout: Layout) -> None:
        self._layout = layout
        self._devices: dict[Path, int] = {}
        self._had_key = True

    def check(self) -> bool:
        """Restart the enabled nodes whose disk or key has returned, and tell whether there is any folder to watch."""
        has_key = os.path.exists(self._layout.disk_key)  # noqa: PTH110  (false on EIO too)
        has_key_returned = has_key and not self._had_key
        devices = {}
        for config in self._layout.configs:
            folder = configured_path(config, "data_dir")
            if folder is None:
                continue
            devices[folder] = _device_of(folder)
            has_other_disk = self._devices.get(folder, devices[folder]) != devices[folder]
            if (has_other_disk and is_occupied(folder)) or (has_key_returned and is_locked(folder)):
                self._restart(self._layout.unit_of(config))
        self._devices, self._had_key = devices, has_key
        return bool(devices)

    def _restart(self, unit: str) -> None:
        if units.show(unit, "UnitFileState") != "enabled" or self._is_stopped_by_owner(unit):
            sys.stderr.write(f"{unit} stays off, because it was stopped or disabled\n")
            return
        sys.stderr.write(f"starting {unit}, because its disk or the disk key is back\n")
        units.systemctl("reset-failed", unit, may_fail=True)
        units.systemctl("restart", "--no-block", unit, may_fail=True)

    def _is_stopped_by_owner(self, unit: str) -> bool:
        """Tell whether the node has ended cleanly while no unmount was waiting. Its unit lists the waiting ones."""
        mount_jobs = self._layout.at(f"/run/{unit}.stopped")
        if units.show(unit, "ActiveState") != "inactive" or not mount_jobs.exists():
            return False
        return "stop" not in mount_jobs.read_text().split()


def _device_of(folder: Path) -> int:
    """Return the device number of a folder, or of its nearest parent that can be read."""
    try:
        return folder.stat().st_dev
    except OSError:
        return _device_of(folder.parent)
