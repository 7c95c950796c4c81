"""Implements `ralnode log`, which prints the history of a path from the control command `log`."""

from __future__ import annotations

from typing import Annotated

import typer

from ralnode.api.tree_answers import LogAnswer
from ralnode.cli.context import node_client
from ralnode.cli.output import show
from ralnode.cli.render import files


def command(
    ctx: typer.Context,
    path: Annotated[
        str, typer.Argument(metavar="NAME[/PATH][@TIME]", help="A file or folder; with a time, its changes until then.")
    ],
) -> None:
    """Deleted files and old versions are kept for 30 days, or as set with `ralnode set --keep`. Without that setting, if a
    program rewrites a file through S3 or WebDAV, the versions between the first and the latest of each day are kept for
    a day at most.

    \b
    Examples:
      ralnode log notes.odt
      ralnode log backups@yesterday
      ralnode get notes.odt@yesterday
      ralnode undelete notes.odt@2026-12-01T14:30
    """
    show(ctx, node_client(ctx).ask(LogAnswer, "log", {"path": path}), files.log)
