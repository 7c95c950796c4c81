"""The commands `ralnode sources list` and `ralnode sources show`, which the first release had.

command.py registers them as hidden commands, so that old scripts keep working. `ralnode ls` and `ralnode show` replace
them.
"""

from __future__ import annotations

from typing import Annotated

import typer

from ralnode.api.quantities import format_size
from ralnode.cliapi.node import node_client, render_path
from ralnode.cliapi.terminal import grid, plain, show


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
    show(ctx, answer, lambda _: render_path(client, name, root))
