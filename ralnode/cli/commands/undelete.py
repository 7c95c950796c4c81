"""`ralnode undelete`."""

from __future__ import annotations

from typing import Annotated

import typer

from ralnode.api import NotFoundError, RalnodeError, RefusedError
from ralnode.api.quantities import format_size
from ralnode.api.tree_answers import BroughtBackAnswer
from ralnode.cli.context import node_client
from ralnode.cli.output import plain, show
from ralnode.cli.text import count


def command(
    ctx: typer.Context,
    paths: Annotated[list[str], typer.Argument(metavar="NAME[/PATH][@TIME]…", help="What to bring back.")],
) -> None:
    """Bring back deleted files and folders, or an older version.

    With a time, what was there then becomes the newest version; what is there now is kept as an older one.

    \b
    Examples:
      ralnode undelete holiday
      ralnode undelete notes.odt@yesterday
      ralnode ls --deleted                       what there is
    """
    client = node_client(ctx)
    failures: list[RalnodeError] = []
    for path in paths:
        try:
            answer = client.ask(BroughtBackAnswer, "undelete", {"path": path})
        except (NotFoundError, RefusedError) as error:  # the others come back all the same
            failures.append(error)
            continue
        show(
            ctx, answer,
            lambda done: plain(f"{done.path} is back ({count(done.file_count, 'file')}, {format_size(done.size_bytes)})"),
        )  # fmt: skip
    if failures:
        raise type(failures[0])("\n".join(map(str, failures)))
