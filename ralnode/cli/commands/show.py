"""Implements `ralnode show`, which prints the details of one path from the control command `show`."""

from __future__ import annotations

from typing import Annotated

import typer

from ralnode.api.tree_answers import FileAnswer
from ralnode.cli.context import node_client
from ralnode.cli.output import show
from ralnode.cli.render import files


def command(
    ctx: typer.Context,
    path: Annotated[str, typer.Argument(metavar="NAME[/PATH]", help="A file or folder.")],
) -> None:
    """
    \b
    Examples:
      ralnode show holiday
      ralnode show holiday/pictures/a.jpg
    """
    show(ctx, node_client(ctx).ask(FileAnswer, "show", {"path": path}), files.details)
