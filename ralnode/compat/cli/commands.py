"""`ralnode sources list`, `ralnode sources show` and `ralnode leftovers`."""

from __future__ import annotations

from dataclasses import replace
from typing import Annotated, Final

import typer

from ralnode.api import UsageError
from ralnode.api.quantities import format_size
from ralnode.api.tree_answers import FileAnswer
from ralnode.cli.context import node_client
from ralnode.cli.output import grid, plain, show
from ralnode.cli.render import files
from ralnode.cli.text import count

_HOURS_MIN: Final = 1 / 6
_HOURS_MAX: Final = 24 * 3650


def list_sources(ctx: typer.Context) -> None:
    """List the files and folders at the top, each with its CID. See also: ralnode ls"""
    answer = node_client(ctx).command("sources")
    table = grid("NAME", "SIZE", "COPIES", "HEALTH", "BLOCKS", "CID", right=("SIZE", "COPIES", "BLOCKS"))
    for each in answer["sources"]:
        least = next((level for level, blocks in enumerate(each["histogram"][:-1]) if blocks), each["copies"])
        table.add_row(
            plain(each["name"] + "/" * each["is_directory"]),
            format_size(each["size_bytes"]),
            f"{least} of {each['copies']}" if least < each["copies"] else str(each["copies"]),
            each["health"],
            f"{each['leaf_count']:,}",
            each["root"],
        )
    show(ctx, answer, lambda _: table)


def show_source(ctx: typer.Context, reference: Annotated[str, typer.Argument(metavar="NAME|CID")]) -> None:
    """Show a file or folder at the top, and which machines have it. See also: ralnode show"""
    client = node_client(ctx)
    answer = client.command("source", {"source": reference})
    name, root = answer["status"]["name"], answer["status"]["root"]
    show(ctx, answer, lambda _: files.one(replace(client.ask(FileAnswer, "show", {"path": name}), root=root)))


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
