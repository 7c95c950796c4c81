"""Implements the hidden command `ralnode leftovers`, which scripts for the first release may still call."""

from __future__ import annotations

from typing import Annotated, Final

import typer

from ralnode.api import UsageError
from ralnode.api.quantities import format_size
from ralnode.cli.console import plain
from ralnode.cli.context import node_client
from ralnode.cli.output import show
from ralnode.cli.text import count

_HOURS_MIN: Final = 1 / 6
_HOURS_MAX: Final = 24 * 3650


def leftovers(
    ctx: typer.Context,
    *,
    delete: Annotated[bool, typer.Option("--delete", help="Succeeds: unfinished adds leave only cache.")] = False,
    everything: Annotated[bool, typer.Option("--all", help="With --delete: fail if any such copy remains.")] = False,
    older_than: Annotated[float, typer.Option(metavar="HOURS", help="With --delete: the age of those adds.")] = 1.0,
    _yes: Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")] = False,
) -> None:
    """Count the copies on a machine that belong to no file. The node frees their space by itself."""
    if not _HOURS_MIN <= older_than <= _HOURS_MAX:
        raise UsageError(f"--older-than: give from 0.17 hours (ten minutes) to {_HOURS_MAX:,}")
    if everything and not delete:
        raise UsageError("--all works with --delete only; leave it out")
    found = node_client(ctx).command("leftovers", {"action": "delete" if delete else "count", "everything": everything})
    text = (
        f"{found['node']} keeps {count(found['block_count'], 'block')} ({format_size(found['size_bytes'])}) of no file. "
        "What unfinished adds leave is cache, which makes room by itself after a day"
    )
    show(ctx, found, lambda _: plain(text))
