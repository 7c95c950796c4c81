"""Implements `ralnode mv`, which renames a path of the pool through the control command `mv`."""

from __future__ import annotations

from typing import Annotated

import typer

from ralnode.api.tree_answers import MovedAnswer
from ralnode.cli.console import plain
from ralnode.cli.context import node_client
from ralnode.cli.output import show


def command(
    ctx: typer.Context,
    *,
    old: Annotated[str, typer.Argument(metavar="OLD", help="The file or folder.")],
    new: Annotated[str, typer.Argument(metavar="NEW", help="Its new name, or a folder that it goes into.")],
    replace: Annotated[bool, typer.Option("--replace", help="Replace what is there.")] = False,
) -> None:
    """It takes its own settings along and inherits the others from its new folder. You are told if files get fewer copies.

    \b
    Examples:
      ralnode mv holiday "holiday 2026"
      ralnode mv scan.pdf papers/     makes the folder if it is missing
    """
    answer = node_client(ctx).ask(MovedAnswer, "mv", {"old": old, "new": new, "replaces": replace})
    show(ctx, answer, lambda done: plain(f"{done.old} is now {done.new}" + (done.warning and f". {done.warning}")))
