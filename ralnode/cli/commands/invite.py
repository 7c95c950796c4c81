"""Implements `ralnode invite`, which asks the node for the pool's join code and prints it as text or as a QR code."""

from __future__ import annotations

from typing import Annotated

import typer
from rich.text import Text

from ralnode.cli.context import global_options, node_client
from ralnode.cli.output import show
from ralnode.cli.qr import draw_qr
from ralnode.cli.text import clean
from ralnode.control.protocol.answers import InviteAnswer


def command(
    ctx: typer.Context, qr: Annotated[bool, typer.Option("--qr", hidden=True, help="Also draw a QR code.")] = False
) -> None:
    """Keep it as safe as a password: anyone who has it can join and read, add and delete files.

    \b
    Examples:
      ralnode invite
      ralnode join ral1abc…    on the other machine
    """
    answer = node_client(ctx).ask(InviteAnswer, "invite")
    show(ctx, answer, lambda found: Text(clean(found.code)))
    if qr:
        typer.echo(draw_qr(answer.code), color=True, err=global_options(ctx).json)
