"""`ralnode rm`."""

from __future__ import annotations

from typing import Annotated

import typer
from rich.text import Text

from ralnode.api import UsageError
from ralnode.api.quantities import format_size
from ralnode.cli.asking import confirm
from ralnode.cli.context import node_client
from ralnode.cli.output import plain, show
from ralnode.cli.text import clean, count, quoted
from ralnode.compat.cli.output import ask_and_show
from ralnode.node.commands.answers import ChangePreview, RemovedAnswer


def command(
    ctx: typer.Context,
    *,
    paths: Annotated[
        list[str] | None,
        typer.Argument(metavar="NAME[/PATH]…", help="Files and folders to remove.", show_default=False),
    ] = None,
    now: Annotated[
        bool, typer.Option("--now", help="Delete them for good, with all versions, and free the disks at once.")
    ] = False,
    trash: Annotated[
        bool, typer.Option("--trash", help="Delete for good what was removed before, and all old versions.")
    ] = False,
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")] = False,
) -> None:
    """Remove files or folders from the cluster.

    You can bring them back for 30 days with `ralnode undelete`, or for at least a week if the machines run out of room. Original
    files that you added with --link or sources_dir are not touched.

    \b
    Examples:
      ralnode rm holiday/blurred.jpg
      ralnode rm --now --yes old.iso
      ralnode rm --trash                 free the space of all removed files
    """
    client = node_client(ctx)
    if bool(paths) == trash:
        raise UsageError("say which files or folders to remove, or --trash, and not both")
    if trash:
        confirm("delete all removed files and old versions from all machines", " This cannot be undone", yes=yes)
        done = client.ask(RemovedAnswer, "empty_trash", {})
        show(
            ctx,
            done,
            lambda done: plain(f"the trash is empty: {format_size(done.size_bytes)} are free again, times the copies"),
        )
    paths = paths or []
    if now:
        lines = [
            client.ask(ChangePreview, "preview", {"action": "remove", "path": path, "now": True}) for path in paths
        ]
        names = ", ".join(clean(each.target) for each in lines[:5]) + (", …" if len(lines) > 5 else "")
        confirm(f"delete {names} with all versions from all machines", " This cannot be undone", yes=yes)
    for path in paths:
        ask_and_show(ctx, RemovedAnswer, "rm", {"path": path, "now": now}, _format)


def _format(done: RemovedAnswer) -> Text:
    what = f"{done.path} ({count(done.file_count, 'file')}, {format_size(done.size_bytes)})"
    return plain(
        f"deleted {what} for good"
        if done.is_for_good
        else f"removed {what}. To bring it back: ralnode undelete {quoted(done.path)}"
    )
