"""Implements `ralnode undelete`, which restores deleted paths or older versions through the control command
`undelete`.
"""

from __future__ import annotations

import functools
from collections.abc import Mapping
from typing import Annotated, Final

import typer
from rich.text import Text

from ralnode.api import NotFoundError, RalnodeError, RefusedError, UsageError
from ralnode.api.tree_answers import BroughtBackAnswer
from ralnode.cli.advice import with_sudo
from ralnode.cli.client import NodeClient
from ralnode.cli.confirmation import Yes, confirm
from ralnode.cli.console import plain
from ralnode.cli.context import node_client
from ralnode.cli.output import show
from ralnode.cli.snapshot_hints import is_known, name_snapshots
from ralnode.cli.text import argument, clean, count
from ralnode.protocol.snapshots import RestorePreview
from ralnode.util.phrases import listed
from ralnode.util.quantities import format_size

_EXAMPLES_MAX: Final = 3


def command(
    ctx: typer.Context,
    *,
    paths: Annotated[list[str], typer.Argument(metavar="NAME[/PATH][@TIME]…", help="What to bring back.")],
    trash_later: Annotated[
        bool, typer.Option("--trash-later", help="Move files and folders that came after TIME to the trash.")
    ] = False,
    partial: Annotated[
        bool, typer.Option("--partial", help="Restore a folder even if it then has files of two moments.")
    ] = False,
    yes: Yes = False,
) -> None:
    """With a time, what was there then becomes the newest version; what is there now is kept as an older one. Files that came
    later are counted and stay, unless you give --trash-later.

    If files of that time are missing, or later files would stay beside a replaced one, nothing changes and the exit code
    is 77. The same holds while a program has one of the files open for writing.

    A snapshot's name in place of TIME implies --trash-later. It asks first if a keep of 0 would lose present files.

    \b
    Examples:
      ralnode undelete holiday
      ralnode undelete notes.odt@yesterday
      ralnode undelete docs@7d --trash-later     exactly as it was a week ago
      ralnode undelete apps/notes@before-upgrade
      ralnode ls --deleted                       what there is
    """
    client = node_client(ctx)
    if len(paths) == 2:
        _refuse_separate_moment(client, *paths)
    failures: list[RalnodeError] = []
    options = {"trash_later": trash_later} | ({"partial": True} if partial else {})
    for path in paths:
        try:
            answer = _restore(client, path, options, yes=yes)
        except (NotFoundError, RefusedError) as error:  # the other paths are still restored
            failures.append(error)
            continue
        show(ctx, answer, functools.partial(_format, reference=path, trash_later=trash_later))
    if failures:
        raise type(failures[0])("\n".join(map(str, failures)))


def _refuse_separate_moment(client: NodeClient, first: str, second: str) -> None:
    """Raise UsageError if the second argument is no path, but a time or a snapshot of the first.

    The first path would otherwise get its deleted files back, which looks like the restore that was meant.
    """
    reference = f"{first.rstrip('/')}@{second}"
    if not is_known(client, "log", second) and is_known(client, "walk", reference):
        raise UsageError(
            f"{clean(second)} is not a file or folder. Nothing was changed. Did you mean: ralnode undelete {argument(reference)}"
        )


def _restore(client: NodeClient, path: str, options: Mapping[str, bool], *, yes: bool) -> BroughtBackAnswer:
    """Restore one path. If it is a snapshot that would discard present files, ask and try again."""
    try:
        return client.ask(BroughtBackAnswer, "undelete", {"path": path, **options})
    except RefusedError as error:
        if "@" not in path and (hint := name_snapshots(client, path)):
            raise type(error)(f"{error}. {hint}") from error
        preview = _preview_of_snapshot(client, path)
        if preview is None or not preview.discarded_count:
            raise
    files = count(preview.discarded_count, "present file")
    examples = listed([clean(each) for each in preview.discarded_paths[:_EXAMPLES_MAX]])
    confirm(f"replace or delete {files} for good, such as {examples}, because the keep is 0", yes=yes)
    return client.ask(BroughtBackAnswer, "undelete", {"path": path, **options, "discard": True})


def _preview_of_snapshot(client: NodeClient, path: str) -> RestorePreview | None:
    try:
        return client.ask(RestorePreview, "snapshot_preview", {"path": path})
    except NotFoundError:
        return None


def _format(done: BroughtBackAnswer, reference: str, *, trash_later: bool) -> Text:
    how = "partly back" if done.lost_count or done.taken_count else "back"
    lines = [f"{done.path} is {how} ({count(done.file_count, 'file')}, {format_size(done.size_bytes)})", *done.notes]
    if done.later_count and not trash_later:
        flags = "--trash-later --partial" if done.lost_count or done.may_be_incomplete else "--trash-later"
        lines.append(with_sudo(f"To move later files to the trash: ralnode undelete {flags} {argument(reference)}"))
    return Text("\n").join(map(plain, lines))
