"""Implements `ralnode rm`, which removes paths from the pool or empties the trash."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Annotated

import typer
from rich.text import Text

from ralnode.api import UsageError
from ralnode.api.policy import KEEP_SECONDS
from ralnode.api.tree_answers import RemovedAnswer, TrashAnswer
from ralnode.cli.advice import with_sudo
from ralnode.cli.answer_output import ask_and_show
from ralnode.cli.client import NodeClient
from ralnode.cli.confirmation import Yes, confirm
from ralnode.cli.console import plain
from ralnode.cli.context import node_client
from ralnode.cli.output import show
from ralnode.cli.snapshot_hints import explaining_snapshots, name_snapshots
from ralnode.cli.text import argument, clean, count
from ralnode.protocol.answers import ChangePreview
from ralnode.protocol.uploads import UploadsAnswer
from ralnode.text.policy_text import undo_sentence
from ralnode.util.phrases import listed
from ralnode.util.quantities import format_size


def command(
    ctx: typer.Context,
    *,
    paths: Annotated[
        list[str] | None,
        typer.Argument(metavar="NAME[/PATH]…", help="Files and folders to remove.", show_default=False),
    ] = None,
    now: Annotated[
        bool,
        typer.Option(
            "--now", help="Delete them for good, also in the trash and in snapshots, and free the disks at once."
        ),
    ] = False,
    trash: Annotated[
        bool,
        typer.Option(
            "--trash", help="Delete for good what was removed before, and old versions: of these paths, or of all."
        ),
    ] = False,
    uploads: Annotated[
        bool, typer.Option("--uploads", help="End unfinished uploads and free their room: to these paths, or all.")
    ] = False,
    yes: Yes = False,
) -> None:
    """You can bring them back with `ralnode undelete`, for as long as was set with `ralnode set --keep`. Without that it is
    30 days, or at least a week if room runs out. Original files that you added with --link or sources_dir are not touched.

    Versions that have left the trash stay on the disks as cache for about an hour. --trash without a path deletes them at
    once. They stay longer while a machine is offline, or while such a version is open. --now and --trash say what remains.

    \b
    Examples:
      ralnode rm holiday/blurred.jpg
      ralnode rm --now --yes old.iso
      ralnode rm --trash                 free the space of all removed files
      ralnode rm --trash backups         only of those in this folder
      ralnode rm --uploads               free the space of unfinished uploads
    """
    client = node_client(ctx)
    if uploads:
        if now or trash:
            raise UsageError("--uploads cannot be combined with --now or --trash. Nothing was changed")
        _end_uploads(ctx, paths or [], yes=yes)
        return
    if trash:
        if now and paths:
            raise UsageError("--now deletes present files too, --trash does not; leave one out. Nothing was changed")
        _empty_trash(ctx, paths or [], yes=yes)
        return
    if not paths:
        raise UsageError("say which files or folders to remove, or --trash")
    with explaining_snapshots(client, paths):
        _remove(ctx, client, paths, now=now, yes=yes)


def _remove(ctx: typer.Context, client: NodeClient, paths: list[str], *, now: bool, yes: bool) -> None:
    deletion_times: dict[str, int] = {}
    snapshots: list[str] = []
    if now:
        lines = [
            client.ask(ChangePreview, "preview", {"action": "remove", "path": path, "now": True}) for path in paths
        ]
        names = ", ".join(clean(each.target) for each in lines[:5]) + (", …" if len(lines) > 5 else "")
        snapshots = sorted({clean(reference) for each in lines for reference in each.snapshots})
        also = f", also from the snapshots ({listed(snapshots)})" if snapshots else ""
        confirm(f"delete {names} with all versions from all machines{also}", " This cannot be undone", yes=yes)
        if not yes:  # a name in the trash may have come into use while the question was open
            deletion_times = {path: each.deleted_unix_ms for path, each in zip(paths, lines, strict=True)}
    for number, path in enumerate(paths, 1):
        format_answer = partial(_with_remains, partial(_format, client), is_last=number == len(paths))
        if deleted_ms := deletion_times.get(path):
            reach = {"with_snapshots": True} if snapshots else {}  # the last release refuses this parameter
            erased = client.ask(RemovedAnswer, "erase_deleted", {"path": path, "deleted_unix_ms": deleted_ms, **reach})
            show(ctx, erased, partial(_with_remains, partial(_format, client)))
        else:
            ask_and_show(ctx, RemovedAnswer, "rm", {"path": path, "now": now}, format_answer)


def _empty_trash(ctx: typer.Context, paths: list[str], *, yes: bool) -> None:
    client = node_client(ctx)
    if not all(path.strip("/") for path in paths):
        raise UsageError("a path is empty; leave it out to empty the whole trash. Nothing was changed")
    places = []
    for path in paths:
        size_bytes = client.ask(TrashAnswer, "trash", {"path": path}).folder_bytes
        places.append(f"{clean(path)} ({format_size(size_bytes)})")
    where = f" of {', '.join(places)}" if places else ""
    confirm(f"delete all removed files and old versions{where} from all machines", " This cannot be undone", yes=yes)
    requests = [{"path": path} for path in paths] or [{}]
    for number, params in enumerate(requests, 1):
        format_answer = partial(_with_remains, _format_emptied, is_last=number == len(requests))
        show(ctx, client.ask(RemovedAnswer, "empty_trash", params), format_answer)


def _end_uploads(ctx: typer.Context, paths: list[str], *, yes: bool) -> None:
    if not all(path.strip("/") for path in paths):
        raise UsageError("a path is empty; leave it out to end all uploads. Nothing was changed")
    where = f" to {', '.join(map(clean, paths))}" if paths else ""
    confirm(f"end all unfinished uploads{where}", " Their programs will have to begin again", yes=yes)
    for path in paths or [""]:
        show(ctx, node_client(ctx).ask(UploadsAnswer, "uploads", {"path": path, "end": True}), _format_ended)


def _with_remains(format_answer: Callable[[RemovedAnswer], Text], done: RemovedAnswer, *, is_last: bool = True) -> Text:
    """Add what remains to an answer. Only the last of several says what is still on the disks."""
    sentences = done.remains if is_last else done.snapshot_notes
    return Text("\n").join([format_answer(done), *map(plain, sentences)])


def _format_ended(done: UploadsAnswer) -> Text:
    size = format_size(sum(each.size_bytes for each in done.uploads))
    unasked = f"; no answer came from {', '.join(done.unanswered)}" if done.unanswered else ""
    return plain(f"ended {count(len(done.uploads), 'unfinished upload')} ({size}){unasked}")


def _format_emptied(done: RemovedAnswer) -> Text:
    where = f" of {done.path}" if done.path else ""
    return plain(
        f"the trash{where} is empty: it held {format_size(done.size_bytes)}, not counting copies{_freed_names(done)}"
    )


def _freed_names(done: RemovedAnswer) -> str:
    names = f"{count(done.name_count, 'former name')} ({format_size(done.name_bytes)})"
    return f"; also freed {names}" if done.name_count else ""


def _format(client: NodeClient, done: RemovedAnswer) -> Text:
    what = f"{done.path} ({count(done.file_count, 'file')}, {format_size(done.size_bytes)})"
    if done.is_for_good:
        return plain(f"deleted {what} for good{_freed_names(done)}")
    if not any(done.keep_seconds) and (hint := name_snapshots(client, done.path)):
        return plain(f"removed {what}. It is not in the trash: keep is 0 there. {hint}.")
    kept = "" if done.keep_seconds == (KEEP_SECONDS,) else f" {undo_sentence(done.keep_seconds)}"
    undo = with_sudo(f" To bring it back: ralnode undelete {argument(done.path)}") if any(done.keep_seconds) else ""
    return plain(f"removed {what}.{kept}{undo}")
