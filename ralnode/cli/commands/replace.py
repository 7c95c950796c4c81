"""Implements `ralnode replace`, which gives this node the share of another node through the control command
`replace`.
"""

from __future__ import annotations

from typing import Annotated

import typer
from rich.text import Text

from ralnode.cli.advice import with_sudo
from ralnode.cli.confirmation import OneCopy
from ralnode.cli.context import node_client
from ralnode.cli.output import show
from ralnode.cli.text import clean
from ralnode.control.protocol.answers import ReplacedAnswer


def command(
    ctx: typer.Context,
    old: Annotated[str, typer.Argument(metavar="OLD", help="Name or id of the machine that this one replaces.")],
    one_copy: OneCopy = False,
) -> None:
    """It gets the blocks that the old machine had, and nothing else has to move. If the old machine is still on, it hands them over;
    `ralnode status` says when you can switch it off. As with `drain`, the remaining machines must have room for two copies of everything.

    \b
    Examples:
      ralnode replace attic
      ralnode replace attic --node attic-new
    """
    params = {"node": old, "one_copy": True} if one_copy else {"node": old}  # older nodes refuse the unknown key
    show(ctx, node_client(ctx).ask(ReplacedAnswer, "replace", params), _format)


def _format(answer: ReplacedAnswer) -> Text:
    new, old = clean(answer.node), clean(answer.old)
    if answer.was_live:
        return Text(
            with_sudo(
                f"{new} takes over from {old}. Leave {old} on until `ralnode status` says that you can switch it off"
            )
        )
    return Text(
        with_sudo(
            f"{new} takes over from {old}. The copies that were there are made again from the other machines, as far as there is room; `ralnode status` shows that"
        )
    )
