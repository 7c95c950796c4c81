"""Implements `ralnode plan`, which shows a node's share of the plan or explains where one block is placed. Plugins may
add subcommands.
"""

from __future__ import annotations

import sys
from typing import Annotated

import typer

from ralnode.api import UsageError
from ralnode.cli.answer_output import ask_and_show
from ralnode.cli.render import plan as render
from ralnode.control.protocol.answers import PlanAnswer, WhyAnswer

app = typer.Typer(rich_markup_mode="rich" if sys.stdout.isatty() else None)


@app.callback(invoke_without_command=True)
def overview(
    ctx: typer.Context,
    why: Annotated[
        tuple[str, int] | None,
        typer.Option("--why", metavar="NAME BLOCK", help="Explain where one block of a file goes."),
    ] = None,
) -> None:
    """
    \b
    Examples:
      ralnode plan
      ralnode plan --why film.mp4 17   which machines block 17 goes to, and why
      ralnode plan --node attic
      ralnode plan simulate --help     compare planners
    """
    if ctx.invoked_subcommand is not None:
        return
    if why is None:
        ask_and_show(ctx, PlanAnswer, "plan", {}, render.whole)
        return
    path, index = why
    if index < 0:
        raise UsageError("blocks are counted from 0")
    ask_and_show(ctx, WhyAnswer, "plan_why", {"path": path, "index": index}, render.why)
