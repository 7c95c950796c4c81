"""Lists, starts and stops the systemd units of the nodes and their helpers, for the steps of `install`, `uninstall` and
`disk`. Callers first check `Layout.is_running_system`.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from ralnode.internal.system.devices import is_in_fstab
from ralnode.internal.system.units import WATCH_UPGRADE, show, systemctl

NODES: Final = ("ralnode.service", "ralnode@*.service")
READER: Final = "ralnode-reader.service"
WAKER: Final = "ralnode-waker.service"
SHARES: Final = "ralnode-smb-*.service"


def running() -> list[str]:
    """List the node units that are active, starting, reloading or failed."""
    listing = systemctl("list-units", "--plain", "--no-legend", "--state=active,activating,reloading,failed", *NODES)
    return [line.split()[0] for line in listing.splitlines() if line.strip()]


def missing_mount(folder: Path) -> Path | None:
    """Find a mount point at or above `folder` that fstab or a mount unit names, and where nothing is mounted."""
    for point in (folder, *folder.parents[:-1]):
        if point.is_mount():
            continue
        is_expected = show(str(point), "What") or (point == point.resolve() and is_in_fstab(point))
        if is_expected and show(str(point), "ActiveState") != "active":
            return point
    return None


def copy_address_filter(source: str, unit: str) -> None:
    """Let a unit reach the addresses that the administrator has allowed for another unit."""
    if more := set(show(source, "IPAddressAllow").split()) - set(show(unit, "IPAddressAllow").split()):
        systemctl("set-property", unit, f"IPAddressAllow={' '.join(sorted(more))}")


def runs_now_and_at_boot(unit: str) -> bool:
    return show(unit, "UnitFileState") == "enabled" and show(unit, "ActiveState") == "active"


def stop_for_good(unit: str | None = None) -> None:
    """Stop and disable one unit, or the units of all nodes."""
    names = {unit} if unit else {*running(), *enabled()}
    if names:
        systemctl("disable", "--now", *sorted(names))
        systemctl("reset-failed", *sorted(names), may_fail=True)


def stop_offsite() -> None:
    """Stop and disable the off-site copy. An installation may lack its units."""
    systemctl("disable", "--now", "ralnode-offsite.timer", may_fail=True)
    systemctl("stop", "ralnode-offsite.service", may_fail=True)


def stop_reader() -> None:
    """Stop the reader, and the removal of ACLs. An installation may lack their units."""
    for unit in (WATCH_UPGRADE, "ralnode-reader.socket", READER):
        systemctl("stop", unit, may_fail=True)


def stop_disk_helpers() -> None:
    """Stop the daily reading of the disks' health, and the wait for their return. An installation may lack these units."""
    systemctl("stop", "ralnode-smart.timer", "ralnode-smart.service", WAKER, may_fail=True)


def enabled() -> list[str]:
    """List the node units that start at boot.

    `systemctl list-unit-files` does not serve here: it omits the disks' units, and fails if no unit is enabled.
    """
    names = [link.name for link in Path("/etc/systemd/system").glob("*.wants/ralnode@*.service")]
    if show("ralnode.service", "UnitFileState") == "enabled":
        names.insert(0, "ralnode.service")
    return names
