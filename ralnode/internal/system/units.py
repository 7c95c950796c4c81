"""Queries and controls ralnode's systemd units through `systemctl`, for the bundled plugins.

Callers first check that systemd runs on this machine, for example with `Layout.is_running_system`.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from ralnode.api import LocalError
from ralnode.cli import system
from ralnode.internal.system.layout import Layout

WATCH_UPGRADE: Final = "ralnode-watch-upgrade.service"


def reload_units() -> None:
    systemctl("daemon-reload")


def restart(unit: str) -> None:
    """Start a unit afresh, also one that has failed too often. Raises LocalError."""
    systemctl("reset-failed", unit, may_fail=True)
    systemctl("restart", unit)


def start_now_and_at_boot(unit: str) -> None:
    """Enable a unit, and start it if it is not running. Reset systemd's limit on failed starts first. Raises LocalError.

    If a start is in progress, systemd waits for it and begins no new one. That attempt may have begun before the owner
    mended a fault. So if that attempt fails, start the unit once more.
    """
    was_starting = show(unit, "ActiveState") == "activating"
    systemctl("reset-failed", unit, may_fail=True)
    try:
        systemctl("enable", "--now", unit)
    except LocalError:
        if not was_starting:
            raise
        systemctl("enable", unit)  # If enabling was what failed, this raises that error again.
        restart(unit)


def remove(unit_file: Path) -> None:
    """Stop and disable a unit, and delete its file. Raises LocalError."""
    systemctl("disable", "--now", unit_file.name)
    systemctl("reset-failed", unit_file.name, may_fail=True)
    unit_file.unlink()
    reload_units()


def show(unit: str, name: str) -> str:
    """Read one property of a unit."""
    return systemctl("show", "--value", f"--property={name}", unit, may_fail=True).strip()


def systemctl(*arguments: str, may_fail: bool = False, journal: str = "") -> str:
    """Run `systemctl` and return its output. Raises LocalError with its error message, unless `may_fail` is set.

    The error tells the user to read a unit's journal. `journal` names that unit if the arguments do not.
    """
    done = system.systemctl(*arguments)
    if done.returncode and not may_fail:
        message = " ".join(done.stderr.split()).removesuffix(".")
        unit = journal or _unit_among(arguments)
        raise LocalError(f"systemctl {' '.join(arguments)} failed: {message}. See: sudo journalctl -u {unit} -n 20")
    return done.stdout


def _unit_among(arguments: Sequence[str]) -> str:
    """Return the unit of a further disk, of SMB or of the lease if the arguments name one, and otherwise the main service."""
    for word in arguments:
        if word.startswith(("ralnode@", "ralnode-smb-", "ralnode-address")) and "*" not in word:
            return word
    return "ralnode"


def quoted(word: str) -> str:
    """Quote a word for a systemd unit's ExecStart."""
    for each in ("\\", '"', "%", "$"):
        word = word.replace(each, ("\\" if each in '"\\' else each) + each)
    return f'"{word}"' if re.search(r"[\s'\"\\;]", word) else word


def program_for_units(layout: Layout | None = None) -> list[str]:
    """Return the command line with which a unit starts ralnode.

    An executable names the installed one, if there is one. It may itself be a download, which its owner can change or delete.
    """
    layout = layout or Layout()
    installed = [path for path in (layout.program, layout.debian_program) if path.exists()]
    if getattr(sys, "frozen", False) and installed and Path(sys.executable) not in installed:
        return [str(installed[0])]
    return system.program()
