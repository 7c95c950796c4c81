"""The command `ralnode install`. It plans the moves of existing nodes (node_migration.py), carries out the steps of
install_steps.py, and prints the outcome of each.
"""

from __future__ import annotations

import os
import shlex
import sys
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from ralnode.api import LocalError, RefusedError, UsageError
from ralnode.cli.advice import with_sudo
from ralnode.cli.client import NodeClient
from ralnode.cli.confirmation import Yes, confirm, is_typed_by_hand
from ralnode.cli.context import global_options
from ralnode.cli.option_checks import refuse_given
from ralnode.cli.output import show_json
from ralnode.cli.path_arguments import file_path
from ralnode.cli.text import clean
from ralnode.core.config.effective import load as load_config
from ralnode.identity import last_start
from ralnode.identity.join_code import JoinCode
from ralnode.identity.move_marker import is_occupied
from ralnode.internal.join_code_input import ASK, read_join_code
from ralnode.internal.pool_encryption import naming_the_flag
from ralnode.internal.system import account
from ralnode.internal.system.host_warnings import find_host_warnings
from ralnode.internal.system.layout import Layout
from ralnode.internal.system.node_room import NodeRoom, describe_room, describe_shortage
from ralnode_install import joining, release_floor, restarts, running_mounts, user_nodes
from ralnode_install.disk_checks import data_folder
from ralnode_install.encryption import first_join, key_file, unlocking
from ralnode_install.encryption import steps as encryption
from ralnode_install.encryption.commands import KeyFile
from ralnode_install.findings import (
    describe_disk,
    describe_services_off,
    describe_sign_in,
    find_rooms,
    next_step,
    was_uninstalled,
)
from ralnode_install.install_steps import RELOAD, check, install_steps, packaged_install_steps
from ralnode_install.member_jobs import MemberJobs
from ralnode_install.node_migration import Choice, hold_service, plan_nodes
from ralnode_install.node_replacement import is_service_in_use, plan_replacement
from ralnode_install.plan import Plan, StepReport, carry_out
from ralnode_install.plugin_check import check_upgrade, package_warnings
from ralnode_install.ports import Port, describe_ports, ports_of
from ralnode_install.program import Program, build_of, this_program
from ralnode_install.service_rights import unreadable_notes


@dataclass(frozen=True, slots=True)
class Installed:
    """The output of `install --json`."""

    build: str
    steps: list[StepReport]
    notes: list[str]
    nodes: list[NodeRoom]
    """The folder and room of each node. A dry run lists none."""
    ports: list[Port]
    """The ports of the main node. A dry run lists none."""
    outcome: str
    """The closing sentence, if there is one: the machines that were reached, or the pool's readiness for an upgrade."""


def command(
    ctx: typer.Context,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only show what would be done.")] = False,
    now: Annotated[bool, typer.Option("--now", help="Start the service now and at every boot.")] = False,
    disk: Annotated[
        Path | None,
        typer.Option(
            metavar="FOLDER",
            parser=file_path,
            help="Keep the data on the disk that is mounted here.",
            show_default="in /var/lib/ralnode",
        ),
    ] = None,
    same_disk: Annotated[bool, typer.Option("--same-disk", help="Let --disk be on the system disk.")] = False,
    encrypt: Annotated[
        bool | None,
        typer.Option(
            "--encrypt/--no-encrypt",
            help="Encrypt the folder that gets a new or moved node; this needs ext4.",
            show_default="if the node or a disk of the pool that it joins is encrypted",
        ),
    ] = None,
    wanted_key_file: KeyFile = None,
    root: Annotated[
        Path, typer.Option(metavar="FOLDER", parser=file_path, help="Install into this folder, to build a disk image.")
    ] = Path("/"),
    source: Annotated[
        Path | None,
        typer.Option(
            "--from",
            metavar="FOLDER",
            parser=file_path,
            help="Carry over the node in this folder, even if the service's is missing.",
            show_default="yours",
        ),
    ] = None,
    new_node: Annotated[
        bool,
        typer.Option(
            "--new-node",
            help="Start an empty node, as on a cloned machine. Asks before it sets the service's nodes aside; deletes nothing.",
        ),
    ] = False,
    join: Annotated[
        str | None,
        typer.Option(
            metavar="[CODE]",
            help="Join a pool, as `ralnode join` does, and start the service. Without CODE, it asks or reads standard input.",
        ),
    ] = None,
    standby: Annotated[
        bool | None,
        typer.Option(
            "--standby/--no-standby",
            help="Stand by for the pool's SMB shares and IP address, and install Samba if it is missing.",
            show_default="--join asks at a prompt",
        ),
    ] = None,
    predecessor: Annotated[
        str | None,
        typer.Option("--replace", metavar="OLD", help="Then do `ralnode replace OLD`, and offer that machine's jobs."),
    ] = None,
    yes: Yes = False,
    postinst: Annotated[bool, typer.Option("--postinst", hidden=True, help="For the Debian package.")] = False,
) -> None:
    """Copies it to /opt/ralnode and creates the user ralnode, systemd units, the command in /usr/local/bin, a commented
    configuration file, a man page and shell completions. The node that you have run so far becomes the service; stop it
    first. Run this again after changing data_dir or sources_dir; a new data_dir moves the node. With the Debian package,
    it only sets up the node. Run it from a newer executable to upgrade: nodes announce their restart, and configuration
    and data are kept. An upgrade is refused beside a machine or mount that is too old for it, or if it would lose a drop-in
    plugin. Repeating the command finishes an interrupted run.
    Run from a downloaded executable, it also repairs the installed program. To undo: ralnode uninstall.

    \b
    Examples:
      sudo ./ralnode install --now --disk /mnt/disk1
      sudo ./ralnode install --now --disk /mnt/disk1 --join
      sudo ./ralnode install --now --disk /mnt/disk1 --join --replace attic
      sudo ./ralnode install --now --disk /mnt/disk1 --encrypt
      sudo ralnode install --standby     on a member
      ./ralnode install --dry-run
      sudo ralnode install --new-node    on the copy of a machine
    """
    refuse_given(ctx, "--node", "--socket", "--config", because="this installs the service of this machine")
    code = None if join is None or join == ASK else read_join_code([join])
    layout = Layout(root.absolute())
    choice = Choice(
        account.invoker(),
        source,
        is_new=new_node,
        disk=disk.resolve() if disk else None,
        same_disk=same_disk,
        dry_run=dry_run,
        may_replace=new_node and (yes or dry_run or sys.stdin.isatty()),
        encrypt=encrypt,
    )
    installation = _Installation(layout, this_program(), choice, wanted_key_file, yes, global_options(ctx).json)
    wants_jobs = bool(standby) or predecessor is not None
    installation.check(joins=bool(join), wants_jobs=wants_jobs)
    if join == ASK:
        code = read_join_code([])
    if postinst and not dry_run:
        _prepare_for_package(layout)
        return
    nodes = installation.plan(code, now=now)
    reports = installation.carry_out(nodes)
    if layout.is_running_system and not dry_run:
        installation.await_pool(nodes)
    if dry_run and wants_jobs:
        nodes.notes.append("a dry run leaves --standby and --replace out")
    installation.report(nodes, reports, has_more_work=wants_jobs)
    if layout.is_running_system and not dry_run and (code or wants_jobs):
        # No released script types the code into a terminal, so whoever has done so can answer further questions.
        is_attended = is_typed_by_hand() or (join == ASK and sys.stdin.isatty())
        installation.set_up_jobs(standby, predecessor, is_attended=is_attended)


@dataclass(frozen=True, slots=True)
class _Installation:
    """One run of the command. Its methods stand in the order of the work."""

    layout: Layout
    program: Program
    choice: Choice
    wanted_key_file: Path | None
    yes: bool
    is_json: bool

    @property
    def is_packaged(self) -> bool:
        """Tell whether this program is that of the installed Debian package."""
        has_package = self.layout.debian_program.exists()
        return has_package and bool(self.program.build) and self.program.build == build_of(self.layout.debian_share_dir)

    def check(self, *, joins: bool, wants_jobs: bool) -> None:
        """Raise RalnodeError if the options contradict each other, or if this user cannot install this program here."""
        layout, choice = self.layout, self.choice
        if choice.folder and (choice.is_new or layout.is_image):
            raise UsageError("--from cannot be combined with --new-node or --root. Nothing was changed")
        if joins or wants_jobs:
            joining.check_systemd(layout, "--join" if joins else "--standby or --replace")
        if choice.disk and layout.is_image:
            raise UsageError("--disk cannot be combined with --root. Nothing was changed")
        if layout.is_image and (choice.encrypt is not None or self.wanted_key_file):
            raise UsageError(
                "--encrypt, --no-encrypt and --key-file cannot be combined with --root. Nothing was changed"
            )
        if choice.is_new and layout.is_image and is_occupied(layout.state_dir("ralnode")):
            raise UsageError(
                "--new-node cannot set the node of an image aside. Nothing was changed. Boot the copy, and run it there"
            )
        if choice.same_disk and not choice.disk:
            raise UsageError("--same-disk needs --disk. Nothing was changed")
        if not self.is_packaged:
            check(layout, self.program)
        if not choice.dry_run:
            refuse_without_root("installing")

    def plan(self, code: JoinCode | None, *, now: bool) -> Plan:
        """Plan what happens to this machine's nodes, and ask the owner for each consent that the plan needs."""
        layout, choice = self.layout, self.choice
        plugin_notes = [] if self.is_packaged else check_upgrade(layout, self.program)
        entry = first_join.examine(layout, choice, code, partial(_possible_node_folders, layout, choice))
        is_implied = bool(entry.is_pool_encrypted)
        if is_implied:
            choice = replace(choice, encrypt=True)
        with naming_the_flag(is_implied=is_implied):
            nodes = _plan_moves(layout, choice, self.wanted_key_file)
        if code and "ralnode" in nodes.faults:  # joining needs the main node
            raise nodes.faults["ralnode"]
        nodes.starts_service = now or bool(code) or (bool(nodes.set_aside) and is_service_in_use(layout))
        may_ask = not (self.yes or choice.dry_run)
        if not nodes.set_aside:
            folders = _node_folders(layout, choice, nodes)
            nodes.notes += release_floor.check_floor(layout, folders, starts_node=nodes.starts_service)
        elif may_ask:
            _confirm_setting_aside(nodes)
        accepts_plain = first_join.settle(layout, entry, choice, nodes, may_ask=may_ask)
        encryption.prepare(
            layout, nodes, self.wanted_key_file, yes=self.yes, dry_run=choice.dry_run, is_implied=is_implied
        )
        nodes.notes += plugin_notes
        nodes.notes += [f"{warning.found}. To mend that, {warning.remedy}" for warning in find_host_warnings(layout)]
        nodes.may_found_pool = nodes.starts_service and not code and _gets_new_node(nodes)
        nodes.join = joining.join_step(code, nodes, accepts_plain=accepts_plain) if code else None
        return nodes

    def carry_out(self, nodes: Plan) -> list[StepReport]:
        """Carry out the steps, and print each change as it is made."""
        if self.is_packaged:
            steps = packaged_install_steps(self.layout, nodes)
        else:
            steps = install_steps(self.layout, self.program, nodes)
        is_reinstall = was_uninstalled(self.layout)
        reports = []
        try:
            for report in carry_out(steps, dry_run=self.choice.dry_run):
                reports.append(report)
                if _is_change(report) and not self.is_json:
                    typer.echo(report.describe())
        except KeyboardInterrupt:
            if nodes.set_aside and not self.choice.dry_run:
                typer.echo(_describe_interruption(should_start=nodes.starts_service), err=True)
            raise
        if not self.layout.is_image and os.geteuid() == 0 and account.exists(self.layout):
            nodes.notes += unreadable_notes(self.layout)
            nodes.notes += unlocking.describe_key_faults(self.layout)
        nodes.notes += describe_services_off(self.layout, is_reinstall=is_reinstall)
        return reports

    def await_pool(self, nodes: Plan) -> None:
        """After an upgrade, wait briefly for the pool, and note the mounts that still run the replaced program."""
        is_repeated_upgrade = not (nodes.outcome or nodes.may_found_pool) and restarts.has_mixed_releases(self.layout)
        if nodes.restarted or is_repeated_upgrade:
            if sys.stderr.isatty() and not self.is_json:
                typer.echo("waiting briefly for the pool to be healthy again", err=True)
            nodes.outcome = restarts.wait_for_pool(self.layout) or nodes.outcome
        nodes.notes += running_mounts.describe_replaced(self.layout)

    def report(self, nodes: Plan, reports: list[StepReport], *, has_more_work: bool = False) -> None:
        """Print the state of the nodes and the next step. Raise RalnodeError if a node was not moved or restarted."""
        layout, dry_run = self.layout, self.choice.dry_run
        rooms = {} if dry_run else find_rooms(layout, nodes)
        for config, room in rooms.items():
            if shortage := describe_shortage(room, config):
                nodes.notes.append(shortage)
        has_main_node = layout.config in rooms and "ralnode" not in nodes.faults
        if has_main_node and layout.is_running_system and any(map(_is_change, reports)):
            nodes.notes += describe_disk(layout, rooms[layout.config])
        ports = ports_of(layout) if has_main_node and layout.config.exists() else []
        installed = Installed(self.program.build, reports, nodes.notes, list(rooms.values()), ports, nodes.outcome)
        if self.is_json:
            show_json(installed)
        else:
            _print_findings(installed, self.program.version, is_finished=not (nodes.faults or has_more_work))
        if nodes.faults:
            raise LocalError(
                "; ".join(f"{unit} keeps its earlier folders: {why}" for unit, why in nodes.faults.items())
            )
        if not dry_run:
            restarts.check_restarted(nodes.restarted)
        if not (dry_run or self.is_json):
            shows_code = nodes.may_found_pool and sys.stdout.isatty()
            typer.echo(clean(nodes.outcome) or next_step(layout, self.choice.disk, shows_code=shows_code))
            if sign_in := describe_sign_in(layout):
                typer.echo(sign_in)

    def set_up_jobs(self, stands_by: bool | None, predecessor: str | None, *, is_attended: bool) -> None:
        """Make this member a standby or a successor, as far as the owner wants that."""
        client = NodeClient([self.layout.control_socket(self.layout.config)])
        page_port = load_config({}, path=self.layout.config).node.page_port
        may_ask = is_attended and not (self.yes or self.is_json)
        MemberJobs(client, page_port, stands_by, predecessor, self.yes, may_ask, self.is_json).set_up()


def _prepare_for_package(layout: Layout) -> None:
    """Do the part of the Debian package's postinst script, which only holds the service back and warns."""
    if folder := hold_service(layout):
        typer.echo(f"ralnode: found a node in {clean(str(folder))}; the service waits for it to be carried over")
    older_members = release_floor.describe_older_members(layout, key_file.service_folders(layout).values())
    for warning in (*package_warnings(layout), *older_members):
        typer.echo(f"ralnode: {clean(warning)}", err=True)


def _confirm_setting_aside(nodes: Plan) -> None:
    for step in nodes.steps:
        typer.echo(StepReport(step.what, "would").describe(), err=True)
    typer.echo(nodes.caution, err=True)
    confirm("set this machine's nodes aside, and start an empty one", yes=False)


def _gets_new_node(nodes: Plan) -> bool:
    """Tell whether the main service will start a node that has no pool yet."""
    if nodes.main_folder is None or "ralnode" in nodes.moved:
        return False
    return bool(nodes.set_aside) or not is_occupied(nodes.main_folder)


def _describe_interruption(*, should_start: bool) -> str:
    """Say how to finish `--new-node`. Its first step disables the service, so a repetition needs `--now` to start it."""
    words = joining.typed_words()
    if should_start and "--now" not in words:
        words.append("--now")
    return f"interrupted. The nodes may be stopped, but nothing was deleted. To finish: sudo {shlex.join(words)}"


def _is_change(report: StepReport) -> bool:
    """Tell whether a step is worth printing. The reload and the update of the shares happen on every run, so they are
    not printed.
    """
    return report.state != "kept" and report.what not in (RELOAD, restarts.UPDATE_SHARES)


def _print_findings(installed: Installed, version: str, *, is_finished: bool) -> None:
    has_changed = any(map(_is_change, installed.steps))
    if not has_changed and is_finished:
        typer.echo(f"ralnode {version} is already installed; there is nothing to do")
    for room in installed.nodes if has_changed else ():
        typer.echo(clean(describe_room(room)))
    if has_changed and installed.ports:
        typer.echo(clean(describe_ports(installed.ports)))
    for note in installed.notes:
        typer.echo(f"! {with_sudo(clean(note))}")


def _plan_moves(layout: Layout, choice: Choice, wanted_key_file: Path | None) -> Plan:
    """Plan what happens to this machine's nodes. A disk image gets none of them."""
    if layout.is_image:
        return Plan()
    if os.geteuid() != 0 and account.exists(layout):
        given = {
            "--disk": choice.disk,
            "--new-node": choice.is_new,
            "--encrypt": choice.encrypt,
            "--no-encrypt": choice.encrypt is False,
            "--key-file": wanted_key_file,
        }
        if option := next((name for name, value in given.items() if value), ""):
            raise RefusedError(
                f"the service is installed, so checking {option} needs root. Repeat this command with sudo"
            )
        note = "only root can see whether a node must be moved: sudo ralnode install --dry-run"
        return Plan(can_see_nodes=False, notes=[note])
    try:
        if os.geteuid() == 0:
            folders = _folders_to_unlock(layout, choice)
            may_ask = not choice.is_new
            unlocking.unlock_before_planning(layout, folders, wanted_key_file, may_ask=may_ask, dry_run=choice.dry_run)
        replacement = plan_replacement(layout, choice) if choice.is_new else None
        plan = replacement or plan_nodes(layout, choice)
    except OSError as error:
        raise LocalError(f"cannot look for this machine's nodes: {error}. Nothing was changed") from error
    encryption.check_options(plan, plan.main_folder, encrypt=choice.encrypt, wanted_file=wanted_key_file)
    return plan


def _folders_to_unlock(layout: Layout, choice: Choice) -> list[Path]:
    """List the folders in which the plan looks for nodes: those of the options, of the settings and of the last starts."""
    folders = [data_folder(choice.disk)] if choice.disk else []
    if choice.folder:
        folders.append(choice.folder.resolve())
    for unit, folder in key_file.service_folders(layout).items():
        folders.append(folder)
        folders += last_start.service_folders(layout.state_dir(unit))
    return folders


def _possible_node_folders(layout: Layout, choice: Choice) -> list[Path]:
    """List the folders from which the service may get a node, before there is a plan."""
    return [*_folders_to_unlock(layout, choice), *(node.folder for node in user_nodes.find_all(layout))]


def _node_folders(layout: Layout, choice: Choice, nodes: Plan) -> list[Path]:
    """List the folders that may hold the nodes which the service will run."""
    if layout.is_image or not nodes.can_see_nodes:
        return []
    folders = _folders_to_unlock(layout, choice)
    if nodes.moved and not choice.folder:
        folders += [node.folder for node in user_nodes.find_all(layout)]
    return folders


def refuse_without_root(doing: str) -> None:
    """Raise RefusedError with the typed command line, since the program may not be on root's path yet."""
    if os.geteuid() != 0:
        raise RefusedError(
            f"{doing} needs root. Nothing was changed. To see what it would do, add --dry-run. To do it: "
            f"sudo {shlex.join(joining.typed_words())}"
        )
