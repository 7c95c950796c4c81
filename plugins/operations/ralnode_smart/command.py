"""The command `ralnode smart`, which shows a node's report and dismisses its warnings."""

from __future__ import annotations

from typing import Annotated

import typer

from ralnode.cliapi.node import node_client
from ralnode.cliapi.terminal import clean, show
from ralnode_smart.messages import COMMAND, SmartAnswer


def command(
    ctx: typer.Context,
    dismiss: Annotated[
        bool, typer.Option("--dismiss", help="Take the warnings out of the status, until a disk gets worse.")
    ] = False,
) -> None:
    """Shows the latest SMART reading of the disks beneath one node's data folder. The service reads them once a day,
    and never wakes a sleeping disk. To read them now: sudo systemctl start ralnode-smart

    \b
    Examples:
      ralnode smart
      ralnode smart --node nas-disk2
      ralnode smart --node nas-disk2 --dismiss
    """
    answer = node_client(ctx).ask(SmartAnswer, COMMAND, {"dismiss": dismiss})
    lines = [f"Disks of {answer.node}:", *answer.lines]
    if any(disk.state == "warning" for disk in answer.disks):
        lines.append("To keep the disk, and hear of it again only if it gets worse, add --dismiss.")
    elif dismiss and not any(disk.warnings for disk in answer.disks):
        lines.append("There was no warning to dismiss.")
    show(ctx, answer, lambda _: "\n".join(map(clean, lines)))
