"""Implements `ralnode mv`, which renames a path of the pool through the control command `mv`."""

from __future__ import annotations

from typing import Annotated

import typer
from rich.text import Text

from ralnode.api.tree_answers import MovedAnswer
from ralnode.cli.advice import with_sudo
from ralnode.cli.confirmation import Yes, confirm, is_typed_by_hand
from ralnode.cli.console import plain
from ralnode.cli.context import node_client
from ralnode.cli.option_checks import refuse_together
from ralnode.cli.output import show, show_notes
from ralnode.cli.text import argument, clean
from ralnode.protocol.moves import MovePreview


def command(
    ctx: typer.Context,
    *,
    old: Annotated[str, typer.Argument(metavar="OLD", help="The file or folder.")],
    new: Annotated[str, typer.Argument(metavar="NEW", help="Its new name, or a folder that it goes into.")],
    replace: Annotated[bool, typer.Option("--replace", help="Replace what is there.")] = False,
    erase_history: Annotated[
        bool,
        typer.Option("--erase-history", help="Erase the versions and the trash that would stay under the old name."),
    ] = False,
    leave_rights: Annotated[
        bool, typer.Option("--leave-rights", help="Leave all rights, access keys and shares with the old name.")
    ] = False,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only say who would gain or lose access.")] = False,
    yes: Yes = False,
) -> None:
    """It takes its own settings along and inherits the others from its new folder. You are told if files get fewer copies.

    Users' rights, access keys and SMB shares follow a folder that stays in its parent and gets a name without history or rights.
    Otherwise you are first told who gains and loses access. You must then confirm, except in a script.

    \b
    Examples:
      ralnode mv holiday "holiday 2026"
      ralnode mv scan.pdf papers/     makes the folder if it is missing
    """
    client, params = node_client(ctx), {"old": old, "new": new, "replaces": replace}
    if leave_rights:
        refuse_together(ctx, "--leave-rights", "--erase-history")
        refuse_together(ctx, "--leave-rights", "--dry-run")
        show(ctx, client.ask(MovedAnswer, "mv", params), _format)
        return
    asked = {"old": [old], "new": [new], "replaces": replace, "erase_history": erase_history}
    preview = client.ask(MovePreview, "preview_mv", asked)
    if dry_run:
        show(ctx, preview, lambda found: plain(" ".join(found.notes) or "Nobody would gain or lose access."))
        return
    show_notes(preview.notes)
    if erase_history:
        confirm(f"erase the history of {clean(old)} from all machines", " This cannot be undone", yes=yes)
    elif preview.changes_access and not yes and is_typed_by_hand():
        confirm(f"move {clean(old)}", yes=False)
        question = f"Also erase the earlier versions and deleted files of {clean(old)}? This cannot be undone"
        erase_history = bool(preview.exposed) and typer.confirm(question, err=True)
    done = client.ask(MovedAnswer, "mv", {**params, "with_rights": True, "erase_history": erase_history})
    show(ctx, done, _format)
    show_notes(note for note in done.notes if note not in preview.notes)
    if preview.exposed and not erase_history:
        show_notes([with_sudo(f"To erase that history: ralnode rm --trash {argument(done.old)}")])


def _format(done: MovedAnswer) -> Text:
    return plain(f"{done.old} is now {done.new}" + (done.warning and f". {done.warning}"))
