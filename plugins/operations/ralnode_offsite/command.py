"""The command `ralnode offsite` and its subcommands. `run` makes a copy through run.py, and setup/ and restore/ have those
subcommands.
`restic` runs that program with the same variables. The others read or change the pool's off-site record
through the node's control command `offsite` (extension.py).
"""

from __future__ import annotations

import os
import signal
import sys
from functools import partial
from pathlib import Path
from typing import Annotated

import typer
from rich.text import Text

from ralnode.api import UsageError
from ralnode.api.offsite import OffsiteStatus
from ralnode.cli.context import global_options, node_client
from ralnode.cli.output import show
from ralnode.cli.system import program
from ralnode.cli.text import clean, count
from ralnode.util.quantities import format_duration, format_size, parse_duration
from ralnode.util.wall_clock import wall_ms
from ralnode_offsite.restic import Snapshot, check_installed, environment, run_trial
from ralnode_offsite.restore.command import restore
from ralnode_offsite.run import copy_pool
from ralnode_offsite.setup.command import setup
from ralnode_offsite.variables import SetupFiles, check_variables, export_variables, load_variables

app = typer.Typer(rich_markup_mode="rich" if sys.stdout.isatty() else None)


@app.callback(invoke_without_command=True)
def overview(ctx: typer.Context) -> None:
    """restic makes it, started every night by ralnode-offsite.timer; `ralnode manual offsite` has the steps.
    Without a command it shows when the last copy was made.

    \b
    Examples:
      sudo ralnode offsite setup b2:BUCKET:pool
      ralnode offsite
      ralnode offsite expect 3d
    """
    if ctx.invoked_subcommand is None:
        show(ctx, node_client(ctx).ask(OffsiteStatus, "offsite"), _format_status)


app.command("setup")(setup)


@app.command("run")
def run(
    ctx: typer.Context,
    read_all: Annotated[
        bool, typer.Option("--read-all", help="Also read the files that have not changed since the last run.")
    ] = False,
) -> None:
    """Copy the pool to a restic repository now.

    Needs restic and fuse3. The repository and its password come from restic's variables, or else from
    /etc/ralnode/offsite.env and offsite.password. The snapshot gets the tag `complete`, and counts in the status, only
    if every file was read. No snapshot is ever deleted.

    \b
    Example:
      RESTIC_REPOSITORY=/mnt/usb/pool RESTIC_PASSWORD_FILE=~/password ralnode offsite run
    """
    options = global_options(ctx)
    if options.node:
        raise UsageError("this works with the node on this machine only: leave --node out. Nothing was copied")
    places = (("--socket", options.socket), ("--config", options.config))
    ralnode = [*program(), *(word for flag, path in places if path for word in (flag, str(path)))]
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    snapshot = copy_pool(partial(node_client, ctx), ralnode, SetupFiles.beside(options.config), read_all=read_all)
    show(ctx, snapshot, _format_snapshot)


app.command("restore")(restore)


@app.command("restic")
def run_restic(
    ctx: typer.Context,
    arguments: Annotated[list[str], typer.Argument(metavar="ARGUMENT...", help="restic's command line, after `--`.")],
) -> None:
    """Run restic with the repository, password and provider's keys that the nightly copy uses.

    \b
    Example:
      sudo ralnode offsite restic -- snapshots --tag complete
    """
    options = global_options(ctx)
    if options.node:
        raise UsageError("this works on this machine only: leave --node out. Nothing was changed")
    files = SetupFiles.beside(options.config)
    load_variables(files)
    check_variables(files)
    check_installed()
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # restic would inherit that Python ignores it
    flags = ["--json"] if options.json else []
    command = ["restic", *flags, *arguments]
    os.execvpe("restic", command, environment())  # noqa: S606 - the owner has typed these arguments


@app.command("trial", hidden=True)
def trial(ctx: typer.Context, arguments: Annotated[list[str], typer.Argument(metavar="ARGUMENT...")]) -> None:
    """Run restic without its long retries. `setup` runs this in the sandbox of the nightly unit."""
    load_variables(SetupFiles.beside(global_options(ctx).config))
    if not run_trial(arguments):
        raise typer.Exit(1)


@app.command("export-env", hidden=True)
def export_env(ctx: typer.Context, target: Annotated[Path, typer.Argument(metavar="FILE")]) -> None:
    """Write the variables of offsite.env to a file that systemd can read. The unit runs this before each copy."""
    export_variables(SetupFiles.beside(global_options(ctx).config), target)


@app.command("expect")
def expect(
    ctx: typer.Context,
    within: Annotated[str, typer.Argument(metavar="DURATION", help="How old the last complete copy may be.")],
) -> None:
    """Warn on every machine when the copy is older than this.

    The first run sets three days, unless you have said something else.

    \b
    Example:
      ralnode offsite expect 10d
    """
    try:
        params = {"action": "expect", "within_seconds": round(parse_duration(within, may_be_months=True))}
    except ValueError as error:
        raise UsageError(str(error)) from error
    show(ctx, node_client(ctx).ask(OffsiteStatus, "offsite", params), _format_status)


@app.command("off")
def off(ctx: typer.Context) -> None:
    """Stop warning of an overdue copy, until `expect` is used again.

    It stops no timer and deletes no copy.

    \b
    Example:
      ralnode offsite off
    """
    show(ctx, node_client(ctx).ask(OffsiteStatus, "offsite", {"action": "off"}), _format_status)


def _format_status(copy: OffsiteStatus) -> Text:
    """Describe the last off-site copy, and say whether and when the status warns about its age."""
    now_ms = wall_ms()
    if not copy.within_seconds:
        rule = "None is expected, so nothing warns."
    elif copy.is_overdue(now_ms):
        rule = f"It is overdue: one is expected every {format_duration(copy.within_seconds)}."
    else:
        rule = f"The status warns after {format_duration(copy.within_seconds)} without one."
    return Text(f"{clean(copy.describe(now_ms))}\n{rule}")


def _format_snapshot(snapshot: Snapshot) -> Text:
    text = Text(
        f"Snapshot {snapshot.id} is complete: {count(snapshot.file_count, 'file')}, {format_size(snapshot.size_bytes)}. "
        f"Read {count(snapshot.read_count, 'file')}, and added {format_size(snapshot.added_bytes)}."
    )
    if snapshot.remark:
        text.append(f"\n{clean(snapshot.remark)}")
    return text
