"""The command `ralnode install`. It plans the moves of existing nodes (node_migration.py), carries out the steps of
install_steps.py, and prints the outcome of each.
"""

from __future__ import annotations

import os
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Final

import typer

from ralnode.api import LocalError, RefusedError, UsageError
from ralnode.cli.context import global_options
from ralnode.cli.option_checks import refuse_given
from ralnode.cli.output import show_json
from ralnode.cli.path_arguments import file_path
from ralnode.cli.text import clean
from ralnode.internal import account, units
from ralnode.internal.layout import Layout
from ralnode.internal.node_room import NodeRoom, describe_room, describe_shortage
from ralnode_install.findings import describe_services_off, find_rooms, was_uninstalled
from ralnode_install.install_steps import check, install_steps, packaged_install_steps
from ralnode_install.node_migration import Choice, hold_service, plan_nodes
from ralnode_install.plan import Plan, StepReport, carry_out_and_print
from ralnode_install.plugin_check import check_upgrade, package_warnings
from ralnode_install.program import build_of, this_program
from ralnode_install.service_rights import unreadable_notes

_RUNNING: Final = "The service is running. To see whether your files are safe: sudo ralnode status"
_NEXT_STEPS: Final = """
The service has started. To set up a pool:
  sudo ralnode invite                  on the first machine: prints the join code
  sudo ralnode join CODE               on each of the others
  sudo ralnode user add NAME --admin   opens the page to your other devices
To keep the data on another disk, set data_dir in /etc/ralnode/ralnode.toml and run: sudo ralnode install
To see whether your files are safe: sudo ralnode status"""


@dataclass(frozen=True, slots=True)
class Installed:
    """The output of `install --json`."""

    build: str
    steps: list[StepReport]
    notes: list[str]
    nodes: list[NodeRoom]
    """The folder and room of each node. A dry run lists none."""


def command(
    ctx: typer.Context,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only show what would be done.")] = False,
    now: Annotated[bool, typer.Option("--now", help="Start the service now and at every boot.")] = False,
    root: Annotated[
        Path, typer.Option(metavar="FOLDER", parser=file_path, help="Install into this folder, to build a disk image.")
    ] = Path("/"),
    source: Annotated[
        Path | None,
        typer.Option(
            "--from",
            metavar="FOLDER",
            parser=file_path,
            help="Carry over the node in this folder.",
            show_default="yours",
        ),
    ] = None,
    new_node: Annotated[bool, typer.Option("--new-node", help="Carry no node over; start an empty one.")] = False,
    postinst: Annotated[bool, typer.Option("--postinst", hidden=True, help="For the Debian package.")] = False,
) -> None:
    """Copies it to /opt/ralnode and creates the user ralnode, systemd units, the command in /usr/local/bin, a commented
    configuration file, a man page and shell completions. The node that you have run so far becomes the service; stop it
    first. Run this again after changing data_dir, to move the node, or sources_dir. With the Debian package it does only
    that. Run it from a newer executable to upgrade: nodes restart, configuration and data are kept. An upgrade that would
    lose a drop-in plugin is refused. To undo: ralnode uninstall.

    \b
    Examples:
      sudo ./ralnode install --now
      ./ralnode install --dry-run
    """
    refuse_given(ctx, "--node", "--socket", "--config", because="this installs the service of this machine")
    layout, program, is_json = Layout(root.absolute()), this_program(), global_options(ctx).json
    if source and (new_node or layout != Layout()):
        raise UsageError("--from cannot be combined with --new-node or --root. Nothing was changed")
    packaged_build = build_of(layout.debian_share_dir) if layout.debian_program.exists() else ""
    if not (is_packaged := bool(program.build) and program.build == packaged_build):
        check(layout, program)
    if not dry_run:
        refuse_without_root("installing", "install")
    if postinst and not dry_run:
        if folder := hold_service(layout):
            typer.echo(f"ralnode: found a node in {clean(str(folder))}; the service waits for it to be carried over")
        for warning in package_warnings(layout):
            typer.echo(f"ralnode: {clean(warning)}", err=True)
        return
    plugin_notes = [] if is_packaged else check_upgrade(layout, program)
    has_run_before = bool(layout.data_dirs)
    is_reinstall = was_uninstalled(layout)
    nodes = _plan(layout, Choice(account.invoker(), source, is_new=new_node))
    nodes.notes += plugin_notes
    if is_packaged:
        steps = packaged_install_steps(layout, nodes, start=now)
    else:
        steps = install_steps(layout, program, nodes, start=now)
    reports = carry_out_and_print(steps, dry_run=dry_run, is_json=is_json)
    if layout == Layout() and os.geteuid() == 0 and account.exists(layout):
        nodes.notes += unreadable_notes(layout)
    nodes.notes += describe_services_off(layout, is_reinstall=is_reinstall)
    rooms = {} if dry_run else find_rooms(layout, nodes)
    for config, room in rooms.items():
        if shortage := describe_shortage(room, config):
            nodes.notes.append(shortage)
    if is_json:
        show_json(Installed(program.build, reports, nodes.notes, list(rooms.values())))
    elif not (reports or nodes.notes or nodes.faults):
        typer.echo(f"ralnode {program.version} is already installed by its Debian package; there is nothing to do")
    elif not (dry_run or now or is_packaged or _starts_at_boot(layout)):
        typer.echo("to start it now and at every boot: systemctl enable --now ralnode")
    if not is_json:
        for room in rooms.values():
            typer.echo(clean(describe_room(room)))
        for note in nodes.notes:
            typer.echo(f"! {clean(note)}")
    if nodes.faults:
        raise LocalError("; ".join(f"{unit} keeps its earlier folders: {why}" for unit, why in nodes.faults.items()))
    if now and layout.is_running_system and not (dry_run or is_json):
        typer.echo(_RUNNING if has_run_before else _NEXT_STEPS)


def _starts_at_boot(layout: Layout) -> bool:
    return layout.is_running_system and units.show("ralnode", "UnitFileState") == "enabled"


def _plan(layout: Layout, choice: Choice) -> Plan:
    """Plan what happens to this machine's nodes. A disk image gets none of them."""
    if layout != Layout():
        return Plan()
    if os.geteuid() != 0 and account.exists(layout):
        return Plan(notes=["only root can see whether a node must be moved: sudo ralnode install --dry-run"])
    try:
        return plan_nodes(layout, choice)
    except OSError as error:
        raise LocalError(f"cannot look for this machine's nodes: {error}. Nothing was changed") from error


def refuse_without_root(doing: str, word: str) -> None:
    if os.geteuid() != 0:
        raise RefusedError(
            f"{doing} needs root. Nothing was changed. Use sudo ralnode {word}, or see what it would do with --dry-run"
        )
