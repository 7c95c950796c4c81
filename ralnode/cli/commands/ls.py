"""`ralnode ls`."""

from __future__ import annotations

import time
from typing import Annotated

import typer

from ralnode.api import UsageError
from ralnode.api.tree_answers import ListingLine, TrashAnswer
from ralnode.cli.context import node_client
from ralnode.cli.output import show
from ralnode.cli.render import files
from ralnode.compat.cli.output import ask_and_show
from ralnode.node.commands.answers import CidAnswer, EntriesAnswer, ListingAnswer
from ralnode.node.commands.jsonable import from_jsonable


def command(
    ctx: typer.Context,
    *,
    reference: Annotated[
        str | None, typer.Argument(metavar="[NAME][/PATH][@TIME]", help="A file or folder.", show_default="everything")
    ] = None,
    deleted: Annotated[
        bool, typer.Option("--deleted", help="List what was deleted there and can be brought back.")
    ] = False,
    cid: Annotated[bool, typer.Option("--cid", help="Print the CID of the file or folder, for IPFS tools.")] = False,
) -> None:
    """List the files in the cluster, or the contents of a folder.

    \b
    Examples:
      ralnode ls
      ralnode ls holiday/pictures
      ralnode ls holiday@yesterday
      ralnode ls --deleted
    """
    client, path = node_client(ctx), (reference or "").strip("/")
    if cid and deleted:
        raise UsageError("--cid and --deleted do not go together; leave one out")
    if cid:
        show(ctx, client.ask(CidAnswer, "cid", {"path": path}), lambda answer: answer.cid)
    elif deleted:
        answer = client.ask(TrashAnswer, "trash", {"path": path})
        show(ctx, answer, lambda found: files.trash(found, time.time_ns() // 1_000_000))
    elif not path:
        ask_and_show(
            ctx,
            EntriesAnswer,
            "entries",
            {},
            lambda found: files.table(sorted(found.entries, key=lambda entry: files.natural(entry.name))),
        )
    else:
        lines = [from_jsonable(ListingLine, line) for line in client.lines("GET", "/v1/list", {"ref": path})]
        show(ctx, ListingAnswer(lines[0], tuple(lines[1:])), files.listing)
