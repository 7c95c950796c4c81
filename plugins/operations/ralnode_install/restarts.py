"""Restarts the nodes and their helpers that run a replaced program, and tells when the pool has recovered.

The processes themselves show which code they run. So a repeated `install` finds the restarts that an interrupted one
has missed, and restarts nothing twice.
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

import typer

from ralnode.api import ClusterStatus, LocalError, RalnodeError
from ralnode.cli import system, systemd_service
from ralnode.cli.client import NodeClient, without_diagnosis
from ralnode.internal.system import units
from ralnode.internal.system.layout import Layout
from ralnode.internal.system.step import Step
from ralnode.status.safety import is_safe
from ralnode.util.phrases import join_words
from ralnode_install import node_units
from ralnode_install.plan import Plan
from ralnode_install.running_mounts import DELETED

UPDATE_SHARES: Final = "update the SMB shares"
_AWAY_MINUTES: Final = 10
"""The time for which the pool waits for a restarting node before it replaces that node's copies."""
_STOP_SECONDS_MAX: Final = 20
"""The longest wait for a node to announce its absence and stop. A node that hangs is restarted all the same."""
_RECOVERY_SECONDS_MAX: Final = 40.0
"""The longest wait for the pool's health. A node that has started checks its files for about half a minute."""
_POLL_SECONDS: Final = 0.5


def runs_old_code(unit: str) -> bool:
    """Tell whether the main process of a unit runs an executable that has been replaced or removed."""
    return _executable_of(units.show(unit, "MainPID")).endswith(DELETED)


def restart_steps(
    layout: Layout, plan: Plan, *, would_replace_program: bool, has_new_reader_unit: bool
) -> Iterator[Step]:
    """Yield the restarts that are due. `would_replace_program` says that a dry run has left the old program in place."""

    def is_due(unit: str) -> bool:
        return runs_old_code(unit) or (would_replace_program and _is_active(unit))

    if is_due(node_units.READER) or (has_new_reader_unit and _is_active(node_units.READER)):
        yield Step("restart the reader of watched folders", partial(_try_restart, node_units.READER))
    if is_due(node_units.WAKER):
        yield Step("restart the unit that waits for returning disks", partial(_try_restart, node_units.WAKER))
    for unit in filter(is_due, node_units.running()):
        yield Step(f"restart {unit} with the new program", partial(_restart_node, layout, unit))
        plan.restarted.append(unit)
    if layout.lease_unit.exists() and is_due(layout.lease_unit.name):
        yield Step("restart the unit for the pool's IP address", partial(_try_restart, layout.lease_unit.name))
    shares = sorted(file.name for file in layout.at("/etc/systemd/system").glob(node_units.SHARES))
    if shares:
        yield Step(UPDATE_SHARES, partial(_update_shares, plan))
    if outdated := list(filter(is_due, shares)):
        yield Step("restart the SMB shares", partial(_try_restart, *outdated))


def _is_active(unit: str) -> bool:
    return units.show(unit, "ActiveState") == "active"


def _try_restart(*names: str) -> None:
    """Restart the units that run. A failure is ignored, because each unit logs the reason, and the status reports it."""
    units.systemctl("try-restart", *names, may_fail=True)


def _restart_node(layout: Layout, unit: str) -> None:
    """Let a node announce its absence and stop, and start it again.

    systemd does both in a unit of its own, so the node starts even if this command is killed in between.
    """
    socket = layout.control_socket(layout.config_of(unit.removesuffix(".service")))
    units.systemctl("reset-failed", unit, may_fail=True)
    options = ["--quiet", "--collect", "--service-type=oneshot", f"--description=Restart of {unit}"]
    options.append(f"--property=TimeoutStartSec={_STOP_SECONDS_MAX}")
    options.append(f"--property=ExecStopPost=systemctl restart {unit}")
    stop = [str(layout.program), "--socket", str(socket), "stop", "--away", str(_AWAY_MINUTES)]
    with suppress(FileNotFoundError):
        system.run(["systemd-run", *options, *stop])
    if runs_old_code(unit):
        _try_restart(unit)


def _update_shares(plan: Plan) -> None:
    """Bring the shares up to date, and note which others that closes. A failure is only a warning, since the upgrade must go on."""
    done = system.run(["env", "RALNODE_PLUGINS=", *system.program(), "smb", "mend"])
    plan.notes += done.stdout.splitlines()
    if done.returncode:
        typer.echo(f"! `ralnode smb mend` failed: {' '.join(done.stderr.split())}", err=True)


def check_restarted(names: Iterable[str]) -> None:
    """Raise LocalError if one of these nodes' units has failed since its restart."""
    for name in names:
        unit = name.removesuffix(".service")
        if systemd_service.has_failed(unit):
            raise LocalError(f"{unit} does not run with the new program. {systemd_service.advice_if_stopped(unit)}")


def has_mixed_releases(layout: Layout) -> bool:
    """Tell whether the pool's machines run different releases, as they do until the last one is upgraded."""
    try:
        return len({node.version for node in _ask_status(layout).nodes if node.version}) > 1
    except RalnodeError:
        return False


def _ask_status(layout: Layout) -> ClusterStatus:
    return without_diagnosis(NodeClient([layout.control_socket(layout.config)])).ask(ClusterStatus, "status")


def wait_for_pool(layout: Layout) -> str:
    """Wait briefly for the pool to be safe again, and say whether the next machine can be upgraded."""
    deadline = time.monotonic() + _RECOVERY_SECONDS_MAX
    while True:
        try:
            status = _ask_status(layout)
        except RalnodeError:
            return "The node does not answer, so upgrade no other machine yet. To see why: sudo ralnode status"
        if len({node.host for node in status.nodes}) == 1:
            return ""
        if is_safe(status.health):
            return "The pool is ready for the upgrade of the next machine."
        if time.monotonic() >= deadline:
            return _describe_unready(status)
        time.sleep(_POLL_SECONDS)


def _describe_unready(status: ClusterStatus) -> str:
    offline = [node.name for node in status.storing_nodes if not node.liveness.is_live]
    advice = f"Start {join_words(offline)}, and continue" if offline else "Continue"
    return (
        f"The pool is not ready for the upgrade of the next machine. {status.sentence} "
        f"{advice} once `sudo ralnode status` says healthy."
    )


def _executable_of(pid: str) -> str:
    """Return the path of a process's executable as the kernel shows it, or "" if there is no such process."""
    try:
        return str(Path("/proc", pid, "exe").readlink())
    except OSError:
        return ""
