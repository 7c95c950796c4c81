"""Asks the user to confirm a change that cannot be undone, unless `--yes` was given. It also defines the options
with which the user consents to a risky change.
"""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import Annotated, Any

import typer

from ralnode.api import RefusedError, UsageError
from ralnode.cli.advice import with_sudo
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


def is_typed_by_hand() -> bool:
    """Tell whether somebody has typed this command at a prompt, so that a new question holds up no released script.

    A script that runs in a terminal passes that terminal on. But only an interactive shell makes each command the
    leader of a process group. `sudo` and the executable's own launcher count as part of the command. A command that
    leads its whole session was started by a program such as `ssh -t`, which may be in a script.
    """
    if not (sys.stdin.isatty() and sys.stdout.isatty() and sys.stderr.isatty()):
        return False
    try:
        pid, parent = os.getpid(), os.getppid()
        while parent:
            name, _, fields = Path(f"/proc/{parent}/stat").read_bytes().partition(b"(")[2].rpartition(b")")
            if name not in (b"sudo", b"ralnode"):
                break
            pid, parent = parent, int(fields.split()[1])
        return os.getpgid(pid) == pid and os.getsid(pid) != pid
    except OSError:
        return False


def confirm_change(client: NodeClient, action: str, params: dict[str, Any], *, yes: bool) -> None:
    """Print the node's preview of a change, then ask for confirmation. Raise RefusedError if the node would
    refuse it.
    """
    found = client.ask(ChangePreview, "preview", {"action": action, **params})
    confirm_preview(found, f"{action} {clean(found.target)}", yes=yes)


def confirm_preview(found: ChangePreview, description: str, *, yes: bool) -> None:
    """Print a preview, then ask whether to do `description`. Raise RefusedError if the preview has a refusal."""
    if found.refusal:
        way = " Add a machine or a disk, or say --one-copy." if found.one_copy_helps else ""
        raise RefusedError(f"{found.refusal}{way} Nothing was changed")
    for line in (*found.lines, *found.warnings):
        typer.echo(with_sudo(clean(line)), err=True)
    confirm(description, yes=yes)
