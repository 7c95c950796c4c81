"""Runs an executable of ralnode with no more rights than a node has, so that plugin_check.py can let it load plugins.

Under systemd it runs in a temporary copy of the node's unit. For a disk image, and without systemd, it runs in a jail.
The caller must be root.
"""

from __future__ import annotations

import re
import secrets
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

from ralnode.cli import system
from ralnode.internal.system import account, units
from ralnode.internal.system.layout import USER, Layout

TIMEOUT_SECONDS: Final = 90
"""The time that systemd gives a node to start."""

_RUNTIME_UNITS: Final = Path("/run/systemd/system")
_CLEARED_SETTINGS: Final = (
    "ExecCondition", "ExecStartPre", "ExecStart", "ExecStartPost", "ExecStop", "ExecStopPost", "RestartForceExitStatus",
    "RuntimeDirectory", "PIDFile",  # systemd would delete those of the running node when the copy ends
)  # fmt: skip

_JAIL: Final = """
jail=$1 etc=$2 program=$3 user=$4 group=$5
shift 5
umask 022
mount -t tmpfs -o mode=755 jail "$jail"
cd "$jail"
mkdir dev proc
mkdir -m 1777 tmp
show() { mkdir "$2"; mount --bind -o ro "$1" "$2"; }
for folder in bin lib lib64 sbin usr; do [ ! -d /$folder ] || show /$folder $folder; done
show "$etc" etc
show "$program" program
for device in null urandom; do touch dev/$device; mount --bind /dev/$device dev/$device; done
mount -t proc proc proc
exec env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin LANG=C.UTF-8 chroot . \
    setpriv --reuid="$user" --regid="$group" --clear-groups --no-new-privs --pdeathsig=KILL /program/ralnode "$@"
"""
"""The jail has the host's programs and libraries and the installation's /etc, all read-only, and no network."""


class Output(NamedTuple):
    """What the executable printed. `errors` ends with the sandbox's own complaint, if it has one."""

    text: str
    errors: str


def service_settings(layout: Layout, unit: str) -> str:
    """Return the [Service] sections of a unit and its drop-ins, or an empty string if systemd does not know the unit."""
    if not layout.is_running_system:
        return ""
    text = units.systemctl("cat", f"{unit}.service", may_fail=True)
    sections = re.findall(r"^[ \t]*\[Service\]\s*?\n(.*?)(?=^[ \t]*\[\w[\w-]*\]\s*?$|\Z)", text, re.M | re.S)
    names = {"%N": unit, "%n": f"{unit}.service"}
    return re.sub("%.", lambda specifier: names.get(specifier[0], specifier[0]), "\n".join(sections))


def run_confined(layout: Layout, unit: str, program: Path, arguments: Sequence[str]) -> Output:
    """Run `program`, an executable in its one-folder form, with at most the rights of the node of `unit`."""
    with tempfile.TemporaryDirectory(prefix="ralnode-check-") as scratch:
        if settings := service_settings(layout, unit):
            if not layout.state_dir(unit).exists():  # `install` takes that folder as a sign that the node has run
                settings += "\nStateDirectory="
            return _run_in_unit(unit, settings, [str(program), *arguments], Path(scratch))
        return _run_in_jail(layout, program, arguments, Path(scratch))


def _run_in_unit(unit: str, settings: str, command: Sequence[str], scratch: Path) -> Output:
    text, errors = scratch / "text", scratch / "errors"
    lines = [
        "[Unit]",
        f"Description=Check of the plugins of {unit}",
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
    finally:
        copy.unlink(missing_ok=True)
    complaint = f"\nSee: sudo journalctl -u {copy.name}" if has_failed else ""
    return Output(text.read_text("utf-8", "replace"), errors.read_text("utf-8", "replace") + complaint)


def _run_in_jail(layout: Layout, program: Path, arguments: Sequence[str], scratch: Path) -> Output:
    if not account.exists(layout):
        return Output("", f"there is no user {USER}")
    unshare = ["unshare", "--mount", "--net", "--ipc", "--pid", "--fork", "--kill-child"]
    parameters = map(str, (scratch, layout.at("/etc"), program.parent, *account.owner(layout)))
    command = [*unshare, "sh", "-ec", _JAIL, "jail", *parameters, *arguments]
    try:
        done = system.run(command, stdin=subprocess.DEVNULL, start_new_session=True, timeout=TIMEOUT_SECONDS)
    except subprocess.TimeoutExpired:
        return Output("", f"it did not end within {TIMEOUT_SECONDS} s")
    except OSError as error:
        return Output("", str(error))
    return Output(done.stdout, done.stderr or f"it ended with the status {done.returncode}")
