"""The command `ralnode unstored`, which lists and dismisses the files that node/unstored.py keeps track of."""

from __future__ import annotations

from typing import Annotated

import typer

from ralnode.cliapi.node import node_client
from ralnode.cliapi.terminal import clean, count, show
from ralnode_command_mount.control_messages import UnstoredAnswer


def command(
    ctx: typer.Context,
    dismiss: Annotated[
        bool, typer.Option("--dismiss", help="List the files, and take them out of the status.")
    ] = False,
) -> None:
    """List changes that a mount could not store.

    A waiting file is stored by itself once its cause has gone, as long as the mount keeps running.
    A lost change must be made again. The status reports both until they are stored or you dismiss them.

    \b
    Examples:
      ralnode unstored
      ralnode unstored --dismiss --node attic
    """
    show(ctx, node_client(ctx).ask(UnstoredAnswer, "unstored", {"dismiss": dismiss}), _format)


def _format(answer: UnstoredAnswer) -> str:
    if not answer.files:
        return f"No mount on {clean(answer.node)} reports a file that is not stored."
    lines = [
        f"{'lost   ' if each.is_lost else 'waiting'}  {clean(each.path)}: {clean(each.reason)}" for each in answer.files
    ]
    if answer.is_dismissed:
        return "\n".join([*lines, f"Dismissed {count(len(lines), 'file')}."])
    return "\n".join([*lines, "To take these files out of the status, add --dismiss."])
