"""Plans the steps of `ralnode disk remove`: drain the disk's node, stop it, forget it, and remove its configuration.

These steps delete nothing on the disk; its node releases its replicas once other nodes hold them. The configuration is
removed last, so that an interrupted removal can be repeated.
"""

from __future__ import annotations

import shlex
import shutil
import time
from contextlib import suppress
from functools import partial
from typing import Final

import typer

from ralnode.api import ClusterStatus, RefusedError, UnavailableError
from ralnode.cli.systemd_service import restart_command
from ralnode.cli.text import clean
from ralnode.identity.data_dir_record import FOLDER
from ralnode.identity.fscrypt import is_encrypted, refuse_if_locked
from ralnode.identity.move_marker import is_occupied
from ralnode.internal.system import access, data_folder_dropin, units
from ralnode.internal.system.step import Step
from ralnode.protocol.answers import ChangePreview, DrainAnswer
from ralnode.util.quantities import format_size
from ralnode_install import node_units
from ralnode_install.disks import POLL_SECONDS, Disk, wait_until
from ralnode_install.plan import Plan

_PROGRESS_SECONDS: Final = 10.0


def plan_removing(disk: Disk, main: Disk, *, one_copy: bool, is_lost: bool) -> Plan:
    """Plan to drain a disk and take it out of the pool. A lost disk is taken out without a drain. Raises
    RalnodeError.
    """
    _check_removable(disk, main, is_lost=is_lost)
    node, plan = disk.status(), Plan()
    if node is not None:
        ids = [node.id]
        with suppress(UnavailableError):  # nodes that disagree for long are judged by this one's plan
            wait_until(partial(_has_plan, disk), "the nodes did not agree on a plan")
        found = disk.client.ask(ChangePreview, "preview", {"action": "drain", "one_copy": one_copy})
        if found.refusal and not node.draining:
            way = " Add a machine or a disk, or say --one-copy." if found.one_copy_helps else ""
            raise RefusedError(f"{found.refusal}{way} Nothing was changed")
        plan.notes += found.warnings
        plan.steps.append(Step(f"drain {node.name}", partial(_drain, disk, one_copy=one_copy)))
    else:
        ids = [each.id for each in main.nodes() if each.name == disk.options.name and not each.is_me]
        if len(ids) > 1:
            plan.notes.append(f"several nodes are called {disk.options.name}; choose by id with: ralnode forget ID")
            ids = []
        for each in ids:
            plan.notes += main.client.ask(ChangePreview, "preview", {"action": "forget", "node": each}).warnings
    plan.steps.append(Step(f"stop {disk.unit}, now and at every boot", partial(node_units.stop_for_good, disk.unit)))
    plan.steps += [Step(f"forget {disk.options.name}", partial(_forget, main, each)) for each in ids]
    plan.steps.append(Step(f"remove {disk.config} and the unit's drop-ins", partial(_remove_files, disk)))
    if not is_lost and is_encrypted(disk.folder):
        plan.notes.append(f"{disk.folder} stays on the disk. It is encrypted, so do not give its disk key away with it")
    elif not is_lost:
        plan.notes.append(
            f"{disk.folder} keeps the pool's secret and file names, and even deleted files stay readable until the "
            "disk is overwritten. To delete the folder: "
            f"sudo rm -r {shlex.quote(str(disk.folder))}"
        )
    return plan


def _check_removable(disk: Disk, main: Disk, *, is_lost: bool) -> None:
    """Raise RalnodeError unless the disk can be removed now. The main node must run, and the disk's node must run
    unless the disk is lost. A node that watches folders cannot be drained.
    """
    if disk is main:
        raise RefusedError(
            "this is the main node, which has the page and the gateways. Nothing was changed. To move it to another "
            "disk, set data_dir and run sudo ralnode install; to retire the machine, use ralnode drain"
        )
    if main.status() is None:
        raise UnavailableError(f"the main node must run. Nothing was changed. {main.client.advice_if_stopped()}")
    is_running = disk.status() is not None
    if is_lost and is_running:
        raise RefusedError(
            f"{disk.unit} is running, so its copies can be saved: leave --lost out. Nothing was changed. If the disk "
            f"cannot be read any more, first run: sudo systemctl stop {disk.unit}"
        )
    if not is_lost and not is_running:
        refuse_if_locked(disk.folder)
        raise UnavailableError(
            f"{disk.unit} is not running, so it cannot be drained. Nothing was changed. If the disk is gone for good, "
            "add --lost. Otherwise mount it, and start its node before you try again: "
            f"{restart_command(disk.unit)}"
        )
    if not is_lost and (
        disk.options.sources_dir
        or access.read_acl_grants(disk.config)
        or disk.layout.reader_grants(disk.config).exists()
    ):
        raise RefusedError(f"{disk.unit} watches folders. Nothing was changed. Let the main node watch them instead")


def _has_plan(disk: Disk) -> bool:
    """Tell whether a node knows its files and its peers. Just after a start it does not, and would wrongly report that
    no replica has to move.
    """
    status = disk.client.ask(ClusterStatus, "status")
    return bool(status.plan_digest) and status.plan_agreement


def _drain(disk: Disk, *, one_copy: bool) -> None:
    """Start draining the disk's node, and wait without a time limit until the drain has ended."""
    state = disk.client.ask(DrainAnswer, "drain", {"draining": True, "one_copy": one_copy})
    reported_at = time.monotonic() - _PROGRESS_SECONDS
    typer.echo("draining. Ctrl-C ends only the waiting; run this again to finish", err=True)
    while not state.is_done:
        if not state.draining:
            raise RefusedError(f"{state.node} was put back into use meanwhile, and stays")
        if time.monotonic() - reported_at >= _PROGRESS_SECONDS:
            reported_at = time.monotonic()
            offline = ", ".join(node.name for node in disk.nodes() if not node.liveness.is_live)
            left = f"{format_size(state.waiting_bytes)} still to be copied"
            typer.echo(clean(f"{left}; offline: {offline}" if offline else left), err=True)
        time.sleep(POLL_SECONDS)
        state = disk.client.ask(DrainAnswer, "drain", {})


def _forget(main: Disk, node_id: str) -> None:
    wait_until(lambda: not main.sees(node_id), "the disk's node is stopped, but the main node has not noticed that")
    nodes = main.nodes()
    if not nodes or any(node.id == node_id for node in nodes):
        main.client.command("forget", {"node": node_id})


def _remove_files(disk: Disk) -> None:
    """Delete the unit's configuration, grants, health report and drop-ins, and its state folder unless that holds a
    node. Then reload systemd.
    """
    layout, state = disk.layout, disk.layout.state_dir(disk.unit)
    layout.reader_grants(disk.config).unlink(missing_ok=True)
    layout.smart_report(disk.config).unlink(missing_ok=True)
    for place in data_folder_dropin.installed(layout):
        if place.parent == layout.drop_in_dir(disk.unit):
            data_folder_dropin.removal_step(place).do()
    shutil.rmtree(layout.at(f"/etc/systemd/system.control/{disk.unit}.service.d"), ignore_errors=True)
    if not is_occupied(state):
        shutil.rmtree(state / FOLDER, ignore_errors=True)
        with suppress(OSError):
            state.rmdir()
    disk.config.unlink()  # last, because a repeated command finds the disk by this file
    units.reload_units()
