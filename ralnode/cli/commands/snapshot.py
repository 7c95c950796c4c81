"""Implements `ralnode snapshot`, which adds, lists and removes snapshots through the control commands `snapshot_*`."""

from __future__ import annotations

from functools import partial
from typing import Annotated

import typer
from rich.console import Group, RenderableType

from ralnode.api import UsageError
from ralnode.cli.advice import with_sudo
from ralnode.cli.answer_output import ask_and_show
from ralnode.cli.console import plain
from ralnode.cli.table import grid
from ralnode.cli.text import argument, count, format_time
from ralnode.protocol.snapshots import SnapshotAnswer, SnapshotsAnswer
from ralnode.util.quantities import format_size


def command(
    ctx: typer.Context,
    words: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[add FOLDER NAME | list [PATH] | remove FOLDER NAME]", help="What to do.", show_default="list"
        ),
    ] = None,
) -> None:
    """A snapshot stays until you remove it, whatever the folder's keep. It takes room only as files change. `ls`, `get`
    and `undelete` take it as FOLDER@NAME.

    \b
    Examples:
      ralnode snapshot add apps/notes before-upgrade
      ralnode snapshot list
      ralnode undelete apps/notes@before-upgrade
      ralnode snapshot remove apps/notes before-upgrade
    """
    match words or ["list"]:
        case ["add", path, name]:
            ask_and_show(ctx, SnapshotAnswer, "snapshot_add", {"path": path, "name": name}, _format_added)
        case ["list"]:
            ask_and_show(ctx, SnapshotsAnswer, "snapshot_list", {}, _format_list)
        case ["list", path]:
            ask_and_show(ctx, SnapshotsAnswer, "snapshot_list", {"path": path}, partial(_format_list, path=path))
        case ["remove", path, name]:
            ask_and_show(ctx, SnapshotAnswer, "snapshot_remove", {"path": path, "name": name}, _format_removed)
        case ["add" | "remove" as action, reference] if "@" in reference.strip("@"):
            path, _, name = reference.rpartition("@")
            raise UsageError(
                f"give the folder and the name as two arguments: ralnode snapshot {action} {argument(path)} {argument(name)}"
            )
        case _:
            raise UsageError(
                "say one of: add FOLDER NAME, list, remove FOLDER NAME. To restore one: ralnode undelete FOLDER@NAME"
            )


def _format_added(answer: SnapshotAnswer) -> RenderableType:
    line = answer.snapshot
    added = f"added the snapshot {line.reference} ({count(line.file_count, 'file')}, {format_size(line.size_bytes)})"
    notes = [plain(with_sudo(note)) for note in answer.notes]
    restore = with_sudo(f"To bring it back: ralnode undelete {argument(line.reference)}")
    return Group(plain(added), *notes, plain(restore))


def _format_list(answer: SnapshotsAnswer, path: str = "") -> RenderableType:
    if not answer.snapshots and path.strip("/"):
        return plain(with_sudo(f"{path} has no snapshots; list all: ralnode snapshot list"))
    if not answer.snapshots:
        return plain(with_sudo("no snapshots; add one: ralnode snapshot add FOLDER NAME"))
    table = grid("FOLDER", "NAME", "MADE", "FILES", "SIZE", "ONLY IN IT", right=("FILES", "SIZE", "ONLY IN IT"))
    for line in answer.snapshots:
        files = f"{line.file_count:,}"
        if line.erased_count:
            files += f" ({line.erased_count:,} erased)"
        sizes = map(format_size, (line.size_bytes, line.own_bytes))
        table.add_row(*map(plain, (line.path, line.name, format_time(line.created_unix_ms), files, *sizes)))
    total = f"The pool's snapshots hold {format_size(answer.only_bytes)} that no present file has."
    return Group(table, plain(total))


def _format_removed(answer: SnapshotAnswer) -> RenderableType:
    line = answer.snapshot
    return plain(f"removed the snapshot {line.reference}; it held {format_size(line.own_bytes)} that nothing else has")
