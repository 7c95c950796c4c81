"""Asks the user to confirm a change that cannot be undone, unless `--yes` was given. It also defines the options
with which the user consents to a risky change.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated, Any, Final

import typer

from ralnode.api import NotFoundError, RefusedError, UsageError
from ralnode.cli.advice import with_sudo
from ralnode.cli.client import NodeClient
from ralnode.cli.output import show_notes
from ralnode.cli.text import clean
from ralnode.protocol.answers import ChangePreview
from ralnode.protocol.jsonable import from_jsonable

Yes = Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")]
OneCopy = Annotated[bool, typer.Option("--one-copy", help="Go ahead although some files will be on one machine only.")]
_TOO_OLD: Final = "That node cannot tell which files would be unreadable until it is upgraded."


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
    preview = partial(client.ask, ChangePreview, "preview", {"action": action, **params})
    found = preview()
    description = f"{action} {clean(found.target)}"
    confirm_preview(found, description, yes=yes)
    if not yes:
        _confirm_again_if_worse(preview, found, description)


def confirm_risk(client: NodeClient, command: str, params: dict[str, Any], verb: str, *, yes: bool) -> None:
    """Print the warnings of the preview that `command` gives, and ask for confirmation if files would be unreadable.

    If the node cannot tell, only a person at a prompt is asked, so that no script waits.
    """
    preview = partial(_ask_for_risk, client, command, params)
    found = preview()
    show_notes(found.warnings)
    needs_consent = is_typed_by_hand() if found.unreadable_count is None else found.unreadable_count > 0
    if needs_consent and not yes:
        description = f"{verb} {clean(found.target)}"
        confirm(description, yes=False)
        _confirm_again_if_worse(preview, found, description)


def _ask_for_risk(client: NodeClient, command: str, params: dict[str, Any]) -> ChangePreview:
    """Return a node's preview. The last release does not count the unreadable files, so its preview gets a warning."""
    try:
        answer = client.command(command, params)
    except NotFoundError as error:
        if not str(error).startswith("there is no command"):
            raise
        answer = {"target": params["node"], "lines": []}
    found = from_jsonable(ChangePreview, answer)
    return found if "unreadable_count" in answer else replace(found, warnings=(*found.warnings, _TOO_OLD))


def _confirm_again_if_worse(preview: Callable[[], ChangePreview], shown: ChangePreview, description: str) -> None:
    """Repeat the question as long as more files would be unreadable than were `shown` when it was asked."""
    while True:
        found = preview()
        if (found.unreadable_count or 0) <= (shown.unreadable_count or 0):
            return
        typer.echo("The pool has changed meanwhile.", err=True)
        show_notes(found.warnings)
        confirm(description, yes=False)
        shown = found


def confirm_preview(found: ChangePreview, description: str, *, yes: bool) -> None:
    """Print a preview, then ask whether to do `description`. Raise RefusedError if the preview has a refusal."""
    if found.refusal:
        way = " Add a machine or a disk, or say --one-copy." if found.one_copy_helps else ""
        show_notes(found.warnings)
        raise RefusedError(f"{found.refusal}{way} Nothing was changed")
    for line in (*found.lines, *found.warnings):
        typer.echo(with_sudo(clean(line)), err=True)
    confirm(description, yes=yes)
