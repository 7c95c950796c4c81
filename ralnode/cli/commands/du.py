"""Implements `ralnode du`, which asks the node for the sizes of folders and prints them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated

import typer

from ralnode.api import NotFoundError
from ralnode.api.finding import FolderSize, UnfinishedUpload, UsagePage
from ralnode.api.past import PastState
from ralnode.cli.advice import with_sudo
from ralnode.cli.context import global_options, node_client
from ralnode.cli.output import show_json, show_notes
from ralnode.cli.paged_results import pages
from ralnode.cli.text import argument, clean
from ralnode.status.space import SpaceTable
from ralnode.text.past_text import describe_past
from ralnode.util.quantities import format_duration, format_size


def command(
    ctx: typer.Context,
    *,
    reference: Annotated[
        str, typer.Argument(metavar="[PATH][@TIME]", help="A folder or file.", show_default="everything")
    ] = "",
    depth: Annotated[
        int,
        typer.Option("--depth", "-d", min=0, metavar="N", help="Levels of subfolders to list; 0 for the sum alone."),
    ] = 1,
) -> None:
    """A size is the sum of the files at any depth, without their copies on other machines. The trash and unfinished
    uploads are counted apart. Without a path, a second table explains the used space on all disks of the pool.

    \b
    Examples:
      ralnode du
      ralnode du photos --depth 2
      ralnode du photos@7d
    """
    sizes: dict[str, FolderSize] = {}
    trash_bytes, page, uploads = 0, UsagePage(""), list[UnfinishedUpload]()
    past: PastState | None = None
    for page in pages(ctx, UsagePage, "usage", {"path": reference, "depth": depth}):
        past = past or page.past
        trash_bytes += page.trash_bytes
        uploads += page.uploads
        for part in page.folders:
            known = sizes.get(part.path, FolderSize(part.path))
            sizes[part.path] = FolderSize(
                part.path, known.file_count + part.file_count, known.size_bytes + part.size_bytes
            )
    top = sizes.pop(page.path, FolderSize(page.path))
    folders = sorted(sizes.values(), key=lambda each: (-each.size_bytes, each.path))
    is_whole_pool = not top.path and page.time_unix_ms is None
    space = _ask_for_space(ctx) if is_whole_pool else None
    if global_options(ctx).json:
        show_json({
            "path": top.path, "time_unix_ms": page.time_unix_ms, "file_count": top.file_count,
            "size_bytes": top.size_bytes, "trash_bytes": trash_bytes if page.time_unix_ms is None else None,
            "folders": folders, "upload_bytes": sum(each.size_bytes for each in uploads), "uploads": uploads,
            **({"space": space} if space else {}), **({"past": past} if past else {}),
        })  # fmt: skip
    else:
        lines = [*_lines(top, folders, trash_bytes), *_upload_lines(top.path, uploads)]
        if space is not None:
            lines += _space_lines(space)
        typer.echo("\n".join(lines))
        show_notes(describe_past(past))


def _ask_for_space(ctx: typer.Context) -> SpaceTable | None:
    try:
        return node_client(ctx).ask(SpaceTable, "space")
    except NotFoundError:  # a node of the last release lacks the command
        return None


def _space_lines(space: SpaceTable) -> Iterator[str]:
    yield f"\n{'ON DISKS':>9}  {'ONE COPY':>9}  THE POOL'S SPACE"
    for row in space.rows:
        content = "" if row.content_bytes is None else format_size(row.content_bytes)
        yield f"{format_size(row.disk_bytes):>9}  {content:>9}  {clean(row.title)}: {clean(row.meaning)}"
    yield f"{format_size(space.disk_bytes):>9}  {'':>9}  Used in all"
    yield from map(clean, space.notes)


def _lines(top: FolderSize, folders: list[FolderSize], trash_bytes: int) -> Iterator[str]:
    def line(size: FolderSize, name: str) -> str:
        return f"{format_size(size.size_bytes):>9}  {size.file_count:>9,}  {name}"

    yield f"{'SIZE':>9}  {'FILES':>9}  NAME"
    yield line(top, f"{clean(top.path)} (in all)".lstrip())
    yield from (line(each, f"{clean(each.path)}/") for each in folders)
    if trash_bytes:
        share = round(100 * trash_bytes / (trash_bytes + top.size_bytes))
        where = f" {argument(top.path)}" if top.path else ""
        yield f"\nDeleted files and old versions take up to {format_size(trash_bytes)} more, {share}% of the whole."
        yield with_sudo(f"To list the deleted ones: ralnode ls --deleted{where}")


def _upload_lines(path: str, uploads: list[UnfinishedUpload]) -> Iterator[str]:
    if not uploads:
        return
    yield f"\nUnfinished uploads take another {format_size(sum(each.size_bytes for each in uploads))}:"
    for each in sorted(uploads, key=lambda each: -each.size_bytes):
        idle = f", idle for {format_duration(each.idle_seconds)}" if each.idle_seconds else ""
        yield f"{format_size(each.size_bytes):>9}  {clean(each.path) or '(no name yet)'} (on {clean(each.machine)}{idle})"
    yield with_sudo(f"To end them: ralnode rm --uploads{f' {argument(path)}' if path else ''}")
