"""Implements `ralnode ls`, which lists the top of the pool, a folder, the trash or the damaged files."""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import Annotated

import typer
from rich.console import RenderableType
from rich.text import Text

from ralnode.api import ClusterStatus, Health, PeerError, UsageError
from ralnode.api.damaged import DamagedFile, DamagedPage
from ralnode.api.finding import Search
from ralnode.api.tree_answers import ListingLine, TrashAnswer
from ralnode.cli.answer_output import ask_and_show
from ralnode.cli.client import NodeClient
from ralnode.cli.context import global_options, node_client
from ralnode.cli.output import show, show_json
from ralnode.cli.paged_results import ask_if_supported, long_line, show_found
from ralnode.cli.render import files
from ralnode.cli.text import clean
from ralnode.control.protocol.jsonable import from_jsonable
from ralnode.control.protocol.listings import CidAnswer, EntriesAnswer, ListingAnswer


def command(
    ctx: typer.Context,
    *,
    reference: Annotated[
        str | None, typer.Argument(metavar="[NAME][/PATH][@TIME]", help="A file or folder.", show_default="everything")
    ] = None,
    recursive: Annotated[bool, typer.Option("--recursive", "-R", help="List everything below, at any depth.")] = False,
    deleted: Annotated[
        bool, typer.Option("--deleted", help="List what was deleted there and can be brought back.")
    ] = False,
    damaged: Annotated[
        bool, typer.Option("--damaged", help="List the files there that cannot be read, and the machines they need.")
    ] = False,
    cid: Annotated[bool, typer.Option("--cid", help="Print the CID of the file or folder, for IPFS tools.")] = False,
) -> None:
    """
    \b
    Examples:
      ralnode ls
      ralnode ls holiday/pictures
      ralnode ls holiday@yesterday
      ralnode ls -R holiday
      ralnode ls --deleted
      ralnode ls --damaged holiday
      ralnode ls --damaged --json | jq -r '.files[].path'
    """
    client, path = node_client(ctx), (reference or "").strip("/")
    flags = {"--cid": cid, "--deleted": deleted, "--damaged": damaged, "--recursive": recursive}
    given = [flag for flag, is_set in flags.items() if is_set]
    if len(given) > 1:
        raise UsageError(f"{given[0]} and {given[1]} do not go together; leave one out")
    if recursive:
        show_found(ctx, path, Search(), long_line)
    elif damaged:
        _show_damaged(ctx, _damaged_pages(client, path))
    elif cid:
        show(ctx, client.ask(CidAnswer, "cid", {"path": path}), lambda answer: answer.cid)
    elif deleted:
        answer = client.ask(TrashAnswer, "trash", {"path": path})
        show(ctx, answer, lambda found: files.trash(found, time.time_ns() // 1_000_000))
    elif not path:
        ask_and_show(ctx, EntriesAnswer, "entries", {}, lambda found: _top(client, found))
    else:
        lines = [from_jsonable(ListingLine, line) for line in client.lines("GET", "/v1/list", {"ref": path})]
        show(ctx, ListingAnswer(lines[0], tuple(lines[1:])), files.listing)


def _top(client: NodeClient, found: EntriesAnswer) -> RenderableType:
    """Render the top-level entries. If there are none, show the status headline where it explains why: the node may
    still be waiting for the names, or everything may be in the trash.
    """
    if not found.entries:
        status = client.ask(ClusterStatus, "status")
        if status.health is not Health.HEALTHY or status.trash_bytes:
            return Text(clean(status.sentence))
    return files.table(sorted(found.entries, key=lambda entry: files.natural_key(entry.name)))


def _damaged_pages(client: NodeClient, path: str) -> Iterator[DamagedPage]:
    start = ""
    while True:
        page = ask_if_supported(client, DamagedPage, "damaged", {"path": path, "start": start}, "list damaged files")
        yield page
        if not page.next:
            return
        if page.next <= start:
            raise PeerError("the node's list of damaged files does not end")
        start = page.next


def _show_damaged(ctx: typer.Context, pages: Iterator[DamagedPage]) -> None:
    """Print each page of damaged files as it arrives. With `--json`, print one object at the end."""
    is_json, path, is_exact, found = global_options(ctx).json, "", True, list[DamagedFile]()
    for page in pages:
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
