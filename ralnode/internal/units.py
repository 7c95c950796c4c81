"""Queries and controls ralnode's systemd units through `systemctl`, for the install, doctor and watch plugins. Callers
first check `Layout.is_running_system`.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from ralnode.api import LocalError
from ralnode.cli import system

NODES: Final = ("ralnode.service", "ralnode@*.service")
WATCH_UPGRADE: Final = "ralnode-watch-upgrade.service"


def reload_units() -> None:
    systemctl("daemon-reload")


def running() -> list[str]:
    """List the node units that are active, starting, reloading or failed."""
    lines = systemctl(
        "list-units", "--plain", "--no-legend", "--state=active,activating,reloading,failed", *NODES
    ).splitlines()
    return [line.split()[0] for line in lines if line.strip()]


def restart_running() -> None:
    """Restart the reader and the running nodes. A failure is ignored, because the node logs the reason itself."""
    systemctl("try-restart", "ralnode-reader.service", may_fail=True)
    for unit in running():
        systemctl("try-restart", unit, may_fail=True)


def restart(unit: str) -> None:
    """Start a unit afresh, also one that has failed too often. Raises LocalError."""
    systemctl("reset-failed", unit, may_fail=True)
    systemctl("restart", unit)


def show(unit: str, name: str) -> str:
    """Read one property of a unit."""
    return systemctl("show", "--value", f"--property={name}", unit, may_fail=True).strip()


def missing_mount(folder: Path) -> Path | None:
    """Find a mount point at or above `folder` that fstab or a mount unit names, and where nothing is mounted."""
    for point in (folder, *folder.parents[:-1]):
        if not point.is_mount() and show(str(point), "What") and show(str(point), "ActiveState") != "active":
            return point
    return None


def copy_address_filter(source: str, unit: str) -> None:
    """Let a unit reach the addresses that the administrator has allowed for another unit."""
    if more := set(show(source, "IPAddressAllow").split()) - set(show(unit, "IPAddressAllow").split()):
        systemctl("set-property", unit, f"IPAddressAllow={' '.join(sorted(more))}")


def start_now_and_at_boot(unit: str = "ralnode") -> None:
    systemctl("reset-failed", f"{unit}.service", may_fail=True)
    systemctl("enable", "--now", f"{unit}.service")


def stop_for_good(unit: str | None = None) -> None:
    """Stop and disable one unit, or the units of all nodes."""
    names = {unit} if unit else {*running(), *enabled()}
    if names:
        systemctl("disable", "--now", *sorted(names))
        systemctl("reset-failed", *sorted(names), may_fail=True)


def stop_offsite() -> None:
    """Stop and disable the off-site copy. An installation of an earlier release lacks its units."""
    systemctl("disable", "--now", "ralnode-offsite.timer", may_fail=True)
    systemctl("stop", "ralnode-offsite.service", may_fail=True)


def start_reader() -> None:
    """Open the socket of the reader of watched folders, also after it has failed too often."""
    systemctl("reset-failed", "ralnode-reader.socket", "ralnode-reader.service", may_fail=True)
    systemctl("start", "ralnode-reader.socket")


def stop_reader() -> None:
    """Stop the reader, and the removal of ACLs. An installation of an earlier release lacks their units."""
    for unit in (WATCH_UPGRADE, "ralnode-reader.socket", "ralnode-reader.service"):
        systemctl("stop", unit, may_fail=True)


def enabled() -> list[str]:
    """List the node units that start at boot."""
    lines = systemctl("list-unit-files", "--plain", "--no-legend", "--state=enabled", *NODES).splitlines()
    instances = Path("/etc/systemd/system").glob("*.wants/ralnode@*.service")  # no unit files, so not listed
    return [*(line.split()[0] for line in lines if line.strip()), *(link.name for link in instances)]


def systemctl(*words: str, may_fail: bool = False) -> str:
    """Run `systemctl` and return its output. Raises LocalError with its error message, unless `may_fail` is set."""
    done = system.run(["systemctl", *words])
    if done.returncode and not may_fail:
        said = " ".join(done.stderr.split())
        unit = next((word for word in words if word.startswith("ralnode@") and "*" not in word), "ralnode")
        raise LocalError(f"systemctl {' '.join(words)} failed: {said}. See: journalctl -u {unit} -n 20")
    return done.stdout
