"""Implements `ralnode replace`, which gives this node the share of another node through the control command
`replace`.
"""

from __future__ import annotations

from typing import Annotated

import typer

from ralnode.cli.advice import with_sudo
from ralnode.cli.client import NodeClient
from ralnode.cli.confirmation import OneCopy, Yes, confirm_risk
from ralnode.cli.context import node_client
from ralnode.cli.output import show
from ralnode.cli.render.jobs import format_steps
from ralnode.cli.text import clean
from ralnode.protocol.answers import ReplacedAnswer


def command(
    ctx: typer.Context,
    old: Annotated[str, typer.Argument(metavar="OLD", help="Name or id of the machine that this one replaces.")],
    one_copy: OneCopy = False,
    yes: Yes = False,
) -> None:
    """It gets the blocks that the old machine had, and nothing else has to move. If the old machine is still on, it hands them over;
    `ralnode status` says when you can switch it off. As with `drain`, the remaining machines must have room for two copies of everything.
    The output has the commands that set up the old machine's shares, watched folders and other jobs. If files would be unreadable, it asks first.

    \b
    Examples:
      ralnode replace attic
      ralnode replace attic --node attic-new
    """
    show(ctx, take_over(node_client(ctx), old, one_copy=one_copy, yes=yes), format_replaced)


def take_over(client: NodeClient, old: str, *, one_copy: bool, yes: bool) -> ReplacedAnswer:
    """Replace a machine, but ask first if files would be unreadable."""
    params = {"node": old, "one_copy": one_copy}
    confirm_risk(client, "preview_replace", params, "replace", yes=yes)
    return client.ask(ReplacedAnswer, "replace", params)


def format_replaced(answer: ReplacedAnswer) -> str:
    new, old = clean(answer.node), clean(answer.old)
    if new == old:
        old = f"the earlier {old}"
    if answer.was_live:
        advice = with_sudo(f"Leave {old} on until `ralnode status` says that you can switch it off")
    else:
        advice = with_sudo(
            "The copies that were there are made again from the other machines, as far as there is room; "
            "`ralnode status` shows that"
        )
    steps = format_steps(f"To take over its jobs too, do this on {new}:", answer.steps)
    return "\n".join([f"{new} takes over from {old}. {advice}", *steps])
