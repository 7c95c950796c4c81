"""Starts this machine's systemd service for `ralnode join`, and explains to any command why the service is not running."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from ralnode.api import LocalError
from ralnode.cli import system

UNIT: Final = "ralnode.service"
OVERRIDES: Final = ("RALNODE_CONFIG", "RALNODE_DATA_DIR", "RALNODE_SOCKET", "STATE_DIRECTORY")
"""The environment variables with which a command means another node than the service's."""

_SYSTEMD_RUNS: Final = Path("/run/systemd/system")
_UNIT_FILES: Final = (f"/etc/systemd/system/{UNIT}", f"/lib/systemd/system/{UNIT}")
"""The service's unit, as `ralnode install` and the Debian package install it."""
WAITS_FOR_ADDRESS: Final = "waiting for the address"
"""The beginning of the status line of a service that cannot start yet; see node/main.py."""
_SANDBOX_EXIT_CODES: Final = ("217", "226")
"""The codes with which systemd fails to set up a unit's user namespace, and its mount namespace."""


def restart_command(unit: str) -> str:
    """Return the command line with which an owner starts a unit again, whether it is stopped or has failed.

    systemd refuses a plain start after five failures. A plain start would also wait for an automatic retry that may
    have begun before the fault was mended.
    """
    return f"sudo systemctl enable {unit} && sudo systemctl reset-failed {unit} && sudo systemctl restart {unit}"


def is_installed() -> bool:
    return any(map(os.path.exists, _UNIT_FILES))


def is_default_node(environ: Mapping[str, str]) -> bool:
    """Tell whether systemd has the service, and the environment names no other node."""
    if any(environ.get(name) for name in OVERRIDES) or not _SYSTEMD_RUNS.is_dir():
        return False
    return _show("LoadState") == "loaded"


def start(environ: Mapping[str, str]) -> bool:
    """Start the service now and at every boot, and return True. Return False if there is no service, the user is not
    root, or the environment names another node. Raise LocalError if it does not start.
    """
    if os.geteuid() != 0 or not is_default_node(environ):
        return False
    enable()
    system.systemctl("reset-failed", UNIT)  # systemd refuses a sixth start within five minutes
    done = system.systemctl("restart", UNIT)
    if done.returncode:
        raise LocalError(f"the pool's secret is saved, but the service does not start. {advice_if_stopped()}")
    return True


def enable() -> None:
    """Let the service start at every boot. Raise LocalError if systemd refuses."""
    if _show("UnitFileState") == "enabled":
        return
    done = system.systemctl("enable", UNIT)
    if done.returncode:
        raise LocalError(f"the pool's secret is saved, but the service cannot be enabled: {done.stderr.strip()}")


def advice_if_stopped(unit: str = "ralnode") -> str:
    """Say how to start an installed service that does not answer, and why its last start has failed if it has."""
    start_command = f"sudo systemctl enable --now {unit}"
    if not _SYSTEMD_RUNS.is_dir():
        return f"Start the service: {start_command}"
    run_id = _show("InvocationID", unit)  # Read the ID first: a retry's log would not explain this failure.
    if has_failed(unit):
        return _describe_failure(unit, run_id)
    state = _show("ActiveState", unit)
    has_retried = _show("NRestarts", unit) not in ("", "0")
    if state == "activating":
        if has_retried:
            return f"The service is starting again after a failure. To see why: sudo journalctl -u {unit} -n 20"
        return "The service is starting; try again in a moment"
    if state == "active" and (status_line := _show("StatusText", unit)).startswith(WAITS_FOR_ADDRESS):
        return (
            f"The service is {status_line}. It starts by itself once the address is there. If the setting is wrong, "
            f"correct it, and run: sudo systemctl restart {unit}"
        )
    command = restart_command(unit) if has_retried or state == "active" else start_command
    for required in _show("Requires", unit).split():
        name = required.strip('"').replace("\\\\", "\\")  # systemd quotes a name that has an escaped character
        if name.endswith(".mount") and _show("ActiveState", name) != "active":
            return f"The service needs {_show('Where', name)}, which is not mounted. Connect that disk, then run: {command}"
    return f"Start the service: {command}"


def waits_for_address() -> bool:
    return _SYSTEMD_RUNS.is_dir() and _show("StatusText").startswith(WAITS_FOR_ADDRESS)


def has_failed(unit: str) -> bool:
    """Tell whether the last run of a unit has failed."""
    return _show("Result", unit) not in ("", "success")


def _describe_failure(unit: str, run_id: str) -> str:
    exit_code = _show("ExecMainStatus", unit) if _show("ExecMainCode", unit) == str(os.CLD_EXITED) else "0"
    journal = f"sudo journalctl -u {unit} -n 20"
    if exit_code in _SANDBOX_EXIT_CODES:
        return (
            f"The service has failed, because systemd could not set up its sandbox (code {exit_code}); see `{journal}`. "
            "In a container, allow nesting, or see: ralnode manual install#in-a-container. "
            f"To start it again: {restart_command(unit)}"
        )
    last_words = _last_log_line(run_id) if exit_code != "0" else ""
    reason = last_words or f"systemd reports {_show('Result', unit)}; see `{journal}`"
    return f"The service has failed: {reason}. To start it again: {restart_command(unit)}"


def _last_log_line(run_id: str) -> str:
    """Return the last line that the run with this ID has logged, or "" if this user cannot read the journal."""
    run = f"_SYSTEMD_INVOCATION_ID={run_id}"
    lines = system.run(["journalctl", "--quiet", "--output=cat", "--lines=1", run]).stdout
    return lines.strip().removeprefix("ralnode: ").removesuffix(".")


def _show(name: str, unit: str = UNIT) -> str:
    return system.systemctl("show", "--value", f"--property={name}", "--", unit).stdout.strip()
