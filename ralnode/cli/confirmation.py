"""Asks the user to confirm a change that cannot be undone, unless `--yes` was given. It also defines the options
with which the user consents to a risky change.
"""

from __future__ import annotations

import sys
from typing import Annotated, Any

import typer

from ralnode.api import RefusedError, UsageError
from ralnode.cli.client import NodeClient
from ralnode.cli.text import clean
from ralnode.control.protocol.answers import ChangePreview

Yes = Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")]
OneCopy = Annotated[bool, typer.Option("--one-copy", help="Go ahead although some files will be on one machine only.")]


def confirm(description: str, more: str = "", *, yes: bool) -> None:
    """Ask whether to do `description`, such as "remove photos", and exit if the answer is no. Raise UsageError without a
    terminal.
    """
    if yes:
        return
    if not sys.stdin.isatty():
        raise UsageError(f"this would {description}; confirm with --yes. Nothing was changed")
    if not typer.confirm(f"{description[:1].upper()}{description[1:]}?{more}", err=True):
        typer.echo("Nothing was changed", err=True)
        raise typer.Exit(1)


def confirm_change(client: NodeClient, action: str, params: dict[str, Any], *, yes: bool) -> None:
    """Print the node's preview of a change, then ask for confirmation. Raise RefusedError if the node would
    refuse it.
    """
    found = client.ask(ChangePreview, "preview", {"action": action, **params})
    if found.refusal:
        way = " Add a machine or a disk, or say --one-copy." if found.one_copy_helps else ""
        raise RefusedError(f"{found.refusal}{way} Nothing was changed")
    for line in (*found.lines, *found.warnings):
        typer.echo(clean(line), err=True)
    confirm(f"{action} {clean(found.target)}", yes=yes)
