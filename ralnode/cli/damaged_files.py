"""Fetches and prints the list of files that cannot be read, for `ralnode ls --damaged`."""

from __future__ import annotations

import typer

from ralnode.api.damaged import DamagedFile, DamagedPage
from ralnode.cli.context import global_options
from ralnode.cli.output import show_json
from ralnode.cli.paged_results import pages
from ralnode.cli.render import files


def show_damaged(ctx: typer.Context, below: str) -> None:
    """Print each page of damaged files as it arrives. With `--json`, print one object at the end."""
    is_json, path, is_exact, found = global_options(ctx).json, "", True, list[DamagedFile]()
    for page in pages(ctx, DamagedPage, "damaged", {"path": below}):
        path, is_exact = page.path, is_exact and page.is_exact
        found += page.files
        if page.files and not is_json:
            typer.echo("\n".join(files.damaged(page.files)))
    if is_json:
        show_json({"path": path, "count": len(found), "is_exact": is_exact, "files": found})
    else:
        typer.echo(files.damaged_summary(path, len(found)))
        if not is_exact:
            typer.echo("The machines are still being asked, so there may be more. Try again in a moment.")
