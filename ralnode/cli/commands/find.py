"""Implements `ralnode find`, which has the node search the namespace and prints the matches page by page."""

from __future__ import annotations

from typing import Annotated, Final

import typer

from ralnode.api import NotFoundError, UsageError
from ralnode.api.finding import Search
from ralnode.cli.context import global_options
from ralnode.cli.paged_results import long_line, short_line, show_found
from ralnode.text.times import parse_time
from ralnode.util.quantities import parse_size
from ralnode.util.wall_clock import wall_ms

_KINDS: Final = {
    "f": "file",
    "file": "file",
    "d": "directory",
    "folder": "directory",
    "l": "symlink",
    "link": "symlink",
}


def command(
    ctx: typer.Context,
    *,
    pattern: Annotated[
        str, typer.Argument(metavar="PATTERN", help="Words that the name contains, or a shell pattern in quotes.")
    ],
    folder: Annotated[
        str, typer.Argument(metavar="[FOLDER][@TIME]", help="Where to search.", show_default="everywhere")
    ] = "",
    kind: Annotated[
        str | None, typer.Option("--type", metavar="TYPE", help="Only this type: file, folder or link (f, d, l).")
    ] = None,
    larger: Annotated[str | None, typer.Option(metavar="SIZE", help="Only files larger than this.")] = None,
    smaller: Annotated[str | None, typer.Option(metavar="SIZE", help="Only files smaller than this.")] = None,
    newer: Annotated[str | None, typer.Option(metavar="TIME", help="Only files changed after this time.")] = None,
    older: Annotated[str | None, typer.Option(metavar="TIME", help="Only files not changed after this time.")] = None,
    long: Annotated[bool, typer.Option("--long", "-l", help="Also print sizes and times.")] = False,
    print0: Annotated[bool, typer.Option("--print0", "-0", help="End each path with NUL, for xargs -0.")] = False,
) -> None:
    """Capital letters and the spelling of accents do not matter. A pattern with *, ? or [] must match the whole name.

    \b
    Examples:
      ralnode find "tax 2026"
      ralnode find '*.heic' photos
      ralnode find '*' --larger 1GB --older 1y -l
      ralnode find '*.odt' docs@7d
      ralnode find '*.tmp' --print0 | xargs -0 -r ralnode rm --
    """
    is_json = global_options(ctx).json
    given = [flag for flag, is_set in (("--long", long), ("--print0", print0), ("--json", is_json)) if is_set]
    if len(given) > 1:
        raise UsageError(f"{given[0]} and {given[1]} do not go together; leave one out")
    if not pattern.strip():
        raise UsageError("the pattern is empty. To find everything, write '*'")
    if "/" in pattern:
        raise UsageError(
            "a pattern is for names, which have no /. Give the folder after it: ralnode find '*.jpg' photos"
        )
    if kind is not None and kind not in _KINDS:
        raise UsageError(f"--type {kind[:40]!r}: must be file, folder or link")
    try:
        sizes = (None if each is None else parse_size(each) for each in (larger, smaller))
        search = Search(pattern, _KINDS[kind] if kind else "", next(sizes), next(sizes), _time(newer), _time(older))
    except ValueError as error:
        raise UsageError(str(error)) from None
    form = (lambda line: f"{line.path}\0") if print0 else long_line if long else short_line
    if not show_found(ctx, folder, search, form) and not is_json:
        typer.echo("nothing was found", err=True)


def _time(text: str | None) -> int | None:
    try:
        return None if text is None else parse_time(text, wall_ms(), may_be_name=False)
    except NotFoundError as error:
        raise UsageError(str(error)) from None
