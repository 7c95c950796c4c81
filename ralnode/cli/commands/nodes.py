"""Implements `ralnode nodes`, which prints the answer of the control command `nodes` as a table."""

from __future__ import annotations

import typer

from ralnode.cli.answer_output import ask_and_show
from ralnode.cli.render import nodes as render
from ralnode.control.protocol.answers import NodesAnswer


def command(ctx: typer.Context) -> None:
    """A star marks this node. The disks of a machine that has several are listed below it.

    \b
    Examples:
      ralnode nodes
      ralnode nodes --json | jq -r '.nodes[].name'
    """
    ask_and_show(ctx, NodesAnswer, "nodes", {}, lambda found: render.table(found.nodes, in_full=True))
