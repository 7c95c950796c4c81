"""The commands `ralnode disk add`, `list` and `remove`. They carry out the plans of disk_add_steps.py and
disk_remove_steps.py, and show the disks that disks.py finds.
"""

from __future__ import annotations

import fcntl
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import typer
from rich.console import Group, RenderableType

from ralnode.api import LocalError, RefusedError, UsageError
from ralnode.api.limits import CAPACITY_BYTES_MIN
from ralnode.cli.advice import with_sudo
from ralnode.cli.commands.capacity import parse_capacity
from ralnode.cli.confirmation import Yes, confirm
from ralnode.cli.console import plain
from ralnode.cli.context import global_options
from ralnode.cli.output import show, show_json
from ralnode.cli.path_arguments import file_path
from ralnode.cli.render.nodes import usage
from ralnode.cli.table import grid
from ralnode.cli.text import clean
from ralnode.internal.pool_encryption import has_encrypted_disks, naming_the_flag
from ralnode.internal.system.layout import Layout
from ralnode.util.quantities import format_size
from ralnode_install.disk_add_steps import Request, ask_for_nodes, plan_adding
from ralnode_install.disk_checks import data_folder
from ralnode_install.disk_remove_steps import plan_removing
from ralnode_install.disks import Disk, DiskLine, all_disks, describe, find_disk
from ralnode_install.encryption import commands as key_commands
from ralnode_install.encryption import steps as encryption
from ralnode_install.encryption import unlocking
from ralnode_install.plan import Plan, StepReport, carry_out_and_print

app = typer.Typer(rich_markup_mode="rich" if sys.stdout.isatty() else None)

DryRun = Annotated[bool, typer.Option("--dry-run", help="Only show what would be done.")]


@dataclass(frozen=True, slots=True)
class Disks:
    """The output of `disk list --json`."""

    disks: list[DiskLine]


@dataclass(frozen=True, slots=True)
class Changed:
    """The output of `disk add --json` and `disk remove --json`."""

    name: str
    node: str
    unit: str
    data_dir: str
    steps: list[StepReport]
    notes: list[str]


@app.callback(invoke_without_command=True)
def overview(ctx: typer.Context) -> None:
    """Each disk is a node of its own. The disks of one machine count as one machine, so the copies of a file go to
    different machines whenever there are several.

    \b
    Examples:
      sudo ralnode disk add /mnt/disk2
      sudo ralnode disk list
      sudo ralnode disk remove /mnt/disk2
    """
    if ctx.invoked_subcommand is None:
        list_disks(ctx)


@app.command("add")
def add(
    ctx: typer.Context,
    folder: Annotated[Path, typer.Argument(metavar="FOLDER", parser=file_path, help="Where the disk is mounted.")],
    capacity: Annotated[
        str | None,
        typer.Option(
            metavar="SIZE",
            help="How much of it to share, such as 2TB.",
            show_default="90 % of an empty disk, else half of what is free",
        ),
    ] = None,
    name: Annotated[
        str | None, typer.Option("--name", metavar="NAME", help="What to call the disk.", show_default="as its folder")
    ] = None,
    same_disk: Annotated[
        bool, typer.Option("--same-disk", help="Go ahead although the system or another node is on this disk.")
    ] = False,
    encrypt: Annotated[
        bool | None,
        typer.Option(
            "--encrypt/--no-encrypt",
            help="Encrypt the disk's data folder; this needs ext4.",
            show_default="if a disk of the pool is encrypted",
        ),
    ] = None,
    wanted_key_file: key_commands.KeyFile = None,
    yes: Yes = False,
    dry_run: DryRun = False,
) -> None:
    """Add a mounted disk to the pool.

    Makes a folder `ralnode` on it and starts a node there, now and at every boot. Other files on the disk are left
    alone. Run it again to finish after an interruption, or to take back a removal.

    \b
    Examples:
      sudo ralnode disk add /mnt/disk2
      sudo ralnode disk add /mnt/disk2 --encrypt
      sudo ralnode disk add /mnt/usb --capacity 500GB --name red
    """
    capacity_bytes = None if capacity is None else parse_capacity(capacity)
    if capacity_bytes is not None and capacity_bytes < CAPACITY_BYTES_MIN:
        raise UsageError(f"--capacity must be at least {format_size(CAPACITY_BYTES_MIN)}; add a unit, as in 500GB")
    with _as_root(ctx, f"add {folder}"), _one_at_a_time():
        place = Path(os.path.realpath(folder))
        disks = _service_disks(ctx)
        layout = disks[0].layout
        target = data_folder(place)
        unlocking.unlock_before_planning(layout, [target], wanted_key_file, may_ask=True, dry_run=dry_run)
        is_new = all(each.folder.resolve() != target for each in disks)
        is_implied = encrypt is None and is_new and has_encrypted_disks(ask_for_nodes(disks[0]))
        request = Request(place, name, capacity_bytes, same_disk, dry_run, is_implied or encrypt)
        with naming_the_flag(is_implied=is_implied):
            disk, plan = plan_adding(disks, request)
            encryption.check_options(plan, target, encrypt=request.encrypt, wanted_file=wanted_key_file)
        encryption.prepare(layout, plan, wanted_key_file, yes=yes, dry_run=dry_run, is_implied=is_implied)
        _carry_out(ctx, disk, plan, dry_run=dry_run)


@app.command("list")
def list_disks(ctx: typer.Context) -> None:
    """List the disks of this machine, the main node's first.

    \b
    Examples:
      sudo ralnode disk list
    """
    if not os.access(Layout().config, os.R_OK) and Layout().config.exists():
        raise RefusedError("this user may not see the service's disks; try sudo, or join the group ralnode")
    disks = _service_disks(ctx)
    main = disks[0].status()
    show(ctx, Disks([describe(disk, main) for disk in disks]), _format)


@app.command("remove")
def remove(
    ctx: typer.Context,
    disk: Annotated[str, typer.Argument(metavar="DISK", help="Its name or folder, as in `ralnode disk list`.")],
    one_copy: Annotated[
        bool, typer.Option("--one-copy", help="Go ahead although some files will have one copy only.")
    ] = False,
    lost: Annotated[bool, typer.Option("--lost", help="The disk is dead or gone, and cannot be drained.")] = False,
    yes: Yes = False,
    dry_run: DryRun = False,
) -> None:
    """Copy everything off a disk, then take it out of the pool.

    Waits until other disks and machines have all its copies. To take it back meanwhile: ralnode disk add.

    \b
    Examples:
      sudo ralnode disk remove /mnt/disk2
      sudo ralnode disk remove disk2 --lost
    """
    if lost and one_copy:
        raise UsageError("--one-copy is for a drain, and --lost drains nothing. Nothing was changed")
    with _as_root(ctx, f"remove {disk}"):
        disks = _service_disks(ctx)
        found = find_disk(disks, disk)
        plan = plan_removing(found, disks[0], one_copy=one_copy, is_lost=lost)
        action = "give up the copies on" if lost else "drain and remove"
        confirm(clean(f"{action} {found.options.name} ({found.folder})"), yes=yes or dry_run)
        _carry_out(ctx, found, plan, dry_run=dry_run)


app.command("key")(key_commands.show_key)
app.command("unlock")(key_commands.unlock)


def _service_disks(ctx: typer.Context) -> list[Disk]:
    """List the disks of this machine's service. Raises UsageError if a global option points to another node."""
    options = global_options(ctx)
    if options.node:
        raise UsageError(
            "`ralnode disk` works only on this machine. Nothing was changed. "
            f"Run it on {options.node} itself, without --node"
        )
    if options.socket or options.config:
        raise UsageError(
            "`ralnode disk` works on this machine's service: leave out --socket and --config, and unset "
            "RALNODE_SOCKET and RALNODE_CONFIG. Nothing was changed"
        )
    return all_disks(Layout())


@contextmanager
def _as_root(ctx: typer.Context, action: str) -> Iterator[None]:
    """Refuse a caller who is not root, and turn an error of the operating system into a message for the user."""
    if os.geteuid() != 0:
        raise RefusedError(f"this needs root. Nothing was changed. Use sudo ralnode disk {ctx.info_name}")
    try:
        yield
    except BrokenPipeError:
        raise
    except OSError as error:
        raise LocalError(f"cannot {action}: {error}. Fix that and run this again") from error


@contextmanager
def _one_at_a_time() -> Iterator[None]:
    """Hold a lock against a concurrent `disk add`, which might pick the same name and ports. Wait if the lock is
    taken.
    """
    folder = Layout().config_dir
    descriptor = os.open(folder if folder.exists() else folder.parent, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def _carry_out(ctx: typer.Context, disk: Disk, plan: Plan, *, dry_run: bool) -> None:
    """Carry out a plan. Print each step as it ends, or one JSON document at the end."""
    is_json = global_options(ctx).json
    reports = carry_out_and_print(plan.steps, dry_run=dry_run, is_json=is_json)
    plan.notes += unlocking.describe_key_faults(disk.layout)
    if is_json:
        show_json(Changed(disk.name, disk.options.name, disk.unit, str(disk.folder), reports, plan.notes))
    for note in () if is_json else plan.notes:
        typer.echo(f"! {with_sudo(clean(note))}")


def _format(answer: Disks) -> RenderableType:
    table = grid("DISK", "NODE", "STATE", "ON DISK OF CAPACITY", "ENCRYPTED", "FOLDER")
    for disk in answer.disks:
        used = usage(disk.used_bytes or 0, disk.capacity_bytes or 0)
        encrypted = {True: "yes", False: "no", None: "unknown"}[disk.is_encrypted]
        style = "" if disk.is_running else "dim"
        table.add_row(disk.name, disk.node, disk.state, used, encrypted, disk.data_dir, style=style)
    return Group(table, *(plain(f"{disk.name}: {disk.warning}", "yellow") for disk in answer.disks if disk.warning))
