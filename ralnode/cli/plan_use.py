"""Implements `ralnode plan use`, which chooses the planner of the whole pool."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated

import typer
from rich.text import Text

from ralnode.api import RefusedError
from ralnode.cli.confirmation import Yes, confirm_preview
from ralnode.cli.context import global_options, node_client
from ralnode.cli.output import show, show_notes
from ralnode.cli.text import clean
from ralnode.protocol.planners import UseAnswer, UsePreview


def use(
    ctx: typer.Context,
    name: Annotated[str, typer.Argument(metavar="NAME", help="The planner, as `ralnode plugins` lists it.")],
    force: Annotated[
        bool, typer.Option("--force", help="Accept a planner that places fewer copies than the default.")
    ] = False,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only check, and show how much would move.")] = False,
    yes: Yes = False,
) -> None:
    """Swap the planner of the whole pool, without a restart.

    The command tries the planner on your files, says how much will move, and asks. Only the name travels: every storing
    machine must be online, and have the same plugin with the same options. Returning to rendezvous needs none of that.

    \b
    Examples:
      ralnode plan use mirror --dry-run
      ralnode plan use mirror
      ralnode plan use rendezvous   return to the default
    """
    client, params = node_client(ctx), {"name": name, "force": force}
    preview = client.ask(UsePreview, "plan_use_preview", params)
    if preview.refusal:
        if global_options(ctx).json:
            raise RefusedError(f"{preview.refusal} Nothing was changed")
        show_notes(preview.refusal.splitlines())  # an error is printed as one line
        raise RefusedError(f"the pool cannot change to the planner {name}. Nothing was changed")
    if dry_run:
        show(ctx, preview, lambda _: _text([*preview.lines, *preview.warnings, "Nothing was changed."]))
        return
    if preview.is_needed:
        confirm_preview(preview, f"use the planner {clean(name)} on all machines", yes=yes)
    else:
        show_notes(preview.warnings)
    show(ctx, client.ask(UseAnswer, "plan_use", params), lambda answer: _text(answer.lines))


def _text(lines: Iterable[str]) -> Text:
    return Text("\n".join(map(clean, lines)))
