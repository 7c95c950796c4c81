"""Runs a command in a temporary copy of a systemd unit, and therefore with that unit's rights. The caller must be root."""

from __future__ import annotations

import re
import secrets
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

from ralnode.cli import system
from ralnode.internal.system import units
from ralnode.internal.system.layout import Layout

TIMEOUT_SECONDS: Final = 90
"""The time that systemd gives a node to start."""

_RUNTIME_UNITS: Final = Path("/run/systemd/system")
_CLEARED_SETTINGS: Final = (
    "ExecCondition", "ExecStartPre", "ExecStart", "ExecStartPost", "ExecStop", "ExecStopPost", "RestartForceExitStatus",
    "RuntimeDirectory", "PIDFile",  # systemd would delete those of the running node when the copy ends
)  # fmt: skip


class Output(NamedTuple):
    """What the executable printed. `errors` ends with the sandbox's own complaint, if it has one."""

    text: str
    errors: str
    has_failed: bool


def service_settings(layout: Layout, unit: str) -> str:
    """Return the [Service] sections of a unit and its drop-ins, or an empty string if systemd does not know the unit."""
    if not layout.is_running_system:
        return ""
    text = units.systemctl("cat", f"{unit}.service", may_fail=True)
    sections = re.findall(r"^[ \t]*\[Service\]\s*?\n(.*?)(?=^[ \t]*\[\w[\w-]*\]\s*?$|\Z)", text, re.M | re.S)
    names = {"%N": unit, "%n": f"{unit}.service"}
    return re.sub("%.", lambda specifier: names.get(specifier[0], specifier[0]), "\n".join(sections))


def run_in_copy(unit: str, settings: str, command: Sequence[str], scratch: Path) -> Output:
    """Run a command under the [Service] `settings` of a unit. Its output passes through files in the folder `scratch`."""
    text, errors = scratch / "text", scratch / "errors"
    lines = [
        "[Unit]",
        f"Description=Check in the sandbox of {unit}",
        "CollectMode=inactive-or-failed",
        "[Service]",
        settings,
        *(f"{name}=" for name in _CLEARED_SETTINGS),
        "Type=oneshot",
        "Restart=no",
        "RemainAfterExit=no",
        "WatchdogSec=0",
        f"TimeoutStartSec={TIMEOUT_SECONDS}",
        f"StandardOutput=file:{text}",
        f"StandardError=file:{errors}",
        "ExecStart=" + " ".join(f'"{word}"' for word in command),
    ]
    # systemd reads a unit with a new name without a reload. The name keeps the instance, for the specifier %i.
    copy = _RUNTIME_UNITS / f"ralnode-check-{secrets.token_hex(4)}{unit.removeprefix('ralnode')}.service"
    try:
        for file in (text, errors, copy):
            file.touch(0o600)
        copy.write_text("\n".join([*lines, ""]), encoding="utf-8")
        has_failed = system.run(["systemctl", "start", copy.name]).returncode != 0
    except KeyboardInterrupt:
        system.run(["systemctl", "stop", copy.name])
        raise
    finally:
        copy.unlink(missing_ok=True)
    complaint = f"\nSee: sudo journalctl -u {copy.name}" if has_failed else ""
    return Output(text.read_text("utf-8", "replace"), errors.read_text("utf-8", "replace") + complaint, has_failed)
