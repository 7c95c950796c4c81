"""Declares `ralnode offsite setup`, and takes its steps in order. No setting is saved before the repository has opened."""

from __future__ import annotations

import os
import signal
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Final

import typer

from ralnode.api import ClusterStatus, LocalError, RefusedError, UsageError
from ralnode.api.offsite import OffsiteStatus
from ralnode.cli.confirmation import confirm
from ralnode.cli.context import node_client
from ralnode.cli.option_checks import refuse_given
from ralnode.cli.output import show
from ralnode.cli.system import find_fusermount
from ralnode.internal.system import units
from ralnode.internal.system.layout import Layout
from ralnode.util.quantities import format_duration
from ralnode_offsite.restic import check_installed
from ralnode_offsite.setup.credentials import gather, save
from ralnode_offsite.setup.repository import UNIT, allow_folder, local_folder, open_or_create, unit_settings
from ralnode_offsite.variables import SetupFiles

_EXPECTED_WITHIN_SECONDS: Final = 3 * 86_400


@dataclass(frozen=True, slots=True)
class SetupResult:
    """The output of `offsite setup --json`. It leaves out the repository, whose address may hold a password."""

    is_new_repository: bool
    has_started_copy: bool
    within_seconds: int
    """The age of the last complete copy at which the status warns."""


def setup(
    ctx: typer.Context,
    repository: Annotated[
        str, typer.Argument(metavar="REPOSITORY", help="A restic address, or a folder on a disk of its own.")
    ],
    keys_file: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Read the provider's keys from this file, as NAME=VALUE lines.")
    ] = None,
    password_file: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Read the repository's password from this file.")
    ] = None,
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Confirm that the password is written down.")] = False,
) -> None:
    """Set up the nightly copy on this machine.

    Asks for the provider's keys and a password, creates the repository or checks an existing one, and enables the timer.
    The first copy to a new repository starts at once. A repository or password that is set up already is never replaced.

    \b
    Examples:
      sudo ralnode offsite setup b2:BUCKET:pool
      sudo ralnode offsite setup /mnt/usb/pool --password-file password --yes
    """
    refuse_given(ctx, "--node", "--socket", "--config", because="this sets up the service of this machine")
    if os.geteuid() != 0:
        raise RefusedError(
            "setting up the off-site copy needs root. Nothing was changed. Repeat this command with sudo"
        )
    layout, client = Layout(), node_client(ctx)
    settings = unit_settings(layout)
    check_installed()
    find_fusermount()
    folder = local_folder(repository, layout)
    has_files = bool(client.ask(ClusterStatus, "status").entries)
    files = SetupFiles.beside(layout.config)
    credentials = gather(repository, files, keys_file, password_file)
    if not yes:
        _confirm_written_down()

    for number in (signal.SIGHUP, signal.SIGTERM):  # the trial then removes its unit and its copy of the credentials
        signal.signal(number, signal.default_int_handler)
    try:
        is_new = open_or_create(layout, settings, credentials, folder)
    except LocalError as error:
        if not (password_file or files.password.exists()):
            error.add_note("The password was not saved. If you have written it down, type it at the next attempt.")
        raise
    save(credentials, files)
    if folder:
        allow_folder(layout, folder)
        units.reload_units()
    expected = client.ask(OffsiteStatus, "offsite")
    if not expected.within_seconds:
        params = {"action": "expect", "within_seconds": _EXPECTED_WITHIN_SECONDS}
        expected = client.ask(OffsiteStatus, "offsite", params)
    units.systemctl("enable", "--now", f"{UNIT}.timer", journal=UNIT)
    starts_copy = is_new and has_files  # the owner of an existing repository may want to restore first
    if starts_copy:
        units.systemctl("start", f"{UNIT}.service", journal=UNIT)
    show(ctx, SetupResult(is_new, starts_copy, expected.within_seconds), _format)


def _confirm_written_down() -> None:
    if not sys.stdin.isatty():
        raise UsageError(
            "write the password down, keep it outside the house, and confirm with --yes. Nothing was changed"
        )
    warning = "Without the password, the repository's address and its keys, nobody can read the copy after a fire."
    typer.echo(warning, err=True)
    confirm("have you written them down, to keep outside the house", yes=False)


def _format(done: SetupResult) -> str:
    repository = "The repository was created." if done.is_new_repository else "The password opens the repository."
    if done.has_started_copy:
        first_copy = f"The first copy has started. To follow it: sudo journalctl -fu {UNIT}"
    elif done.is_new_repository:
        first_copy = (
            "The pool is still empty. If you meant to restore it, check the repository's address: this one has no copy."
        )
    else:
        first_copy = f"To make a copy now: sudo systemctl start {UNIT}\nTo restore a lost pool instead: sudo ralnode offsite restore"
    return (
        f"{repository} This machine copies the pool every night.\n"
        f"The status warns after {format_duration(done.within_seconds)} without a complete copy.\n{first_copy}"
    )
