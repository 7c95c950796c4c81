"""`ralnode get`."""

from __future__ import annotations

import os
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import typer
from rich.text import Text

from ralnode.api import UsageError
from ralnode.api.filenames import unescape_name
from ralnode.api.quantities import format_size
from ralnode.api.tree_answers import ListingLine
from ralnode.cli.context import node_client
from ralnode.cli.output import show
from ralnode.cli.pathargument import file_path
from ralnode.cli.progress import Meter
from ralnode.cli.text import clean, count
from ralnode.cli.unpacking import check_target, unpack
from ralnode.node.commands.jsonable import from_jsonable


@dataclass(frozen=True, slots=True)
class Got:
    """What `get` has written."""

    path: str
    kind: str
    cid: str
    size_bytes: int
    modes_refused_count: int = 0
    """Files and folders whose permissions the target file system did not keep."""


def command(
    ctx: typer.Context,
    reference: Annotated[str, typer.Argument(metavar="NAME|CID[/PATH][@TIME]", help="The file or folder to fetch.")],
    output: Annotated[
        Path | None,
        typer.Option("--output", "-o", metavar="PATH", parser=file_path, help="Where to save it.", show_default="here"),
    ] = None,
    force: Annotated[bool, typer.Option("--force", "-f", help="Overwrite an existing file.")] = False,
) -> None:
    """Fetch a file or folder from the cluster.

    Works on every machine, whichever of them has the file. Everything is checked against its hash. If it fails, nothing is
    left behind. Files and folders get the permissions that they were added with.

    \b
    Examples:
      ralnode get holiday
      ralnode get holiday/notes/day-01.txt -o note.txt
      ralnode get holiday@yesterday -o before
      ralnode get bafybei… -o disk.iso
    """
    client = node_client(ctx)
    top = from_jsonable(ListingLine, next(iter(client.lines("GET", "/v1/list", {"ref": reference}))))
    target = _target(reference, top, output)
    check_target(target, force=force)
    written = 0
    refused: list[str] = []
    with Meter(ctx, target.name, top.size_bytes if top.kind == "file" else None) as meter:

        def advanced(size_bytes: int) -> None:
            nonlocal written
            written += size_bytes
            meter.advance(size_bytes)

        entry = unpack(
            client.frames("/v1/read", {"ref": reference}), target, advanced, force=force, mode_refused=refused.append
        )
    show(ctx, Got(str(target), entry.kind, entry.cid, written, len(refused)), _format)


def _target(reference: str, top: ListingLine, output: Path | None) -> Path:
    """Into a folder that exists, as `cp` does it; else exactly there; else under the last part of its name."""
    name = (top.path or reference).rstrip("/").rpartition("/")[2]
    if output is None or output.is_dir():
        if name in ("", ".", ".."):
            raise UsageError(f"{reference!r} has no file name; choose one with -o PATH")
        return (output or Path()) / os.fsdecode(unescape_name(name))
    return output


def _format(got: Got) -> Text:
    text = Text(f"{clean(got.path)}  {format_size(got.size_bytes)}")
    if got.modes_refused_count:
        what = count(got.modes_refused_count, "file or folder", "files and folders")
        text.append(f"\nThis file system did not keep the permissions of {what}.", "yellow")
    return text
