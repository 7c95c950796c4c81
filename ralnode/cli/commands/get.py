"""Implements `ralnode get`, which downloads a file or folder from the node and writes it with download_writer.py."""

from __future__ import annotations

import os
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, NoReturn

import typer

from ralnode.api import UnavailableError, UsageError
from ralnode.api.past import PastState
from ralnode.api.tree_answers import ListingLine
from ralnode.cli.context import global_options, node_client
from ralnode.cli.download_writer import Tally, check_target, unpack
from ralnode.cli.output import show, show_json, show_notes, show_text
from ralnode.cli.path_arguments import file_path
from ralnode.cli.progress import Meter
from ralnode.cli.text import clean, count, files
from ralnode.protocol.frames import Unreadable
from ralnode.protocol.jsonable import from_jsonable
from ralnode.text.past_text import describe_past, describe_unheard
from ralnode.util.filenames import unescape_name
from ralnode.util.quantities import format_size

if TYPE_CHECKING:
    from rich.console import RenderableType


@dataclass(frozen=True, slots=True)
class GetResult:
    """The summary of what `get` has written."""

    path: str
    kind: str
    cid: str
    size_bytes: int
    modes_refused_count: int = 0
    """Files and folders whose permissions the target file system did not keep."""
    file_count: int = 0
    """Files and links that were saved."""
    unreadable: tuple[Unreadable, ...] = ()
    """The entries of a folder that could not be read, with paths relative to the folder."""
    past: PastState | None = None
    """What the folder lacks, if it was fetched at a time."""


def command(
    ctx: typer.Context,
    reference: Annotated[str, typer.Argument(metavar="NAME|CID[/PATH][@TIME]", help="The file or folder to fetch.")],
    output: Annotated[
        Path | None,
        typer.Option("--output", "-o", metavar="PATH", parser=file_path, help="Where to save it.", show_default="here"),
    ] = None,
    force: Annotated[bool, typer.Option("--force", "-f", help="Overwrite an existing file.")] = False,
) -> None:
    """Works on every machine, whichever of them has the file. Every block is checked. Files and folders
    get the permissions that they were added with. If -o names a folder that exists, it is saved inside that folder, as
    with cp. A folder is never replaced or updated; for a regular copy, see `ralnode offsite`.

    Under sudo, what is saved belongs to you if you could write to that folder yourself. A replaced file keeps its owner.
    Blocks of zeros become holes.

    If some files of a folder cannot be read or are no longer kept, they are listed with the reason, the others are saved,
    and the exit code is 69. After any other failure nothing is left behind. No file is ever saved in part.

    \b
    Examples:
      ralnode get holiday
      ralnode get holiday/notes/day-01.txt -o note.txt
      ralnode get holiday@yesterday -o before
      ralnode get bafybei… -o disk.iso
    """
    client = node_client(ctx)
    first = next(iter(client.lines("GET", "/v1/list", {"ref": reference})))
    top = from_jsonable(ListingLine, first)
    past = from_jsonable(PastState, first["past"]) if "past" in first else None
    target = _target(reference, top, output)
    check_target(target, force=force)
    refused: list[str] = []
    tally = Tally()
    with Meter(ctx, target.name, top.size_bytes if top.kind == "file" else None) as meter:
        frames = client.frames("/v1/read", {"ref": reference, "keep_going": True})
        entry = unpack(frames, target, meter.advance, force=force, mode_refused=refused.append, tally=tally)
    unreadable = tuple(tally.unreadable)
    got = GetResult(
        str(target), entry.kind, entry.cid, tally.size_bytes, len(refused), tally.file_count, unreadable, past
    )
    if unreadable:
        _report_incomplete(ctx, got)
    show_notes(describe_unheard(past))
    show(ctx, got, _format)


def _report_incomplete(ctx: typer.Context, got: GetResult) -> NoReturn:
    """List what is missing from a folder, and raise UnavailableError."""
    if global_options(ctx).json:
        show_json(got)
    else:
        for each in got.unreadable:
            typer.echo(clean(f"not saved: {each.path or '.'}{'/' * each.is_folder}: {each.reason}"), err=True)
        if got.file_count:
            show_text(_format(got))
    has_folders = any(each.is_folder for each in got.unreadable)
    missing = files(len(got.unreadable)) if has_folders else count(len(got.unreadable), "file")
    saved = (
        f"{got.path} is incomplete: saved {count(got.file_count, 'file')}" if got.file_count else "nothing was saved"
    )
    lack = describe_past(got.past)
    if got.past is not None and len(got.unreadable) <= got.past.missing_count + got.past.is_beyond_keep:
        raise UnavailableError(". ".join([saved, *lack]))  # No machine would bring back any of them.
    failure = ". ".join([f"{saved}; {missing} could not be read", *lack])
    raise UnavailableError(f"{failure}. See which machines are needed: ralnode ls --damaged")


def _target(reference: str, top: ListingLine, output: Path | None) -> Path:
    """Return where to write: inside `output` if that is a folder, else at `output`, and by default in the working
    directory.
    """
    name = (top.path or reference).rstrip("/").rpartition("/")[2]
    if output is None or output.is_dir():
        if name in ("", ".", ".."):
            raise UsageError(f"{reference!r} has no file name; choose one with -o PATH")
        return (output or Path()) / os.fsdecode(unescape_name(name))
    return output


def _format(got: GetResult) -> RenderableType:
    text = f"{clean(got.path)}  {format_size(got.size_bytes)}"
    if not got.modes_refused_count:
        return text
    from rich.text import Text

    warning = f"\nThis file system did not keep the permissions of {files(got.modes_refused_count)}."
    return Text.assemble(text, (warning, "yellow"))
