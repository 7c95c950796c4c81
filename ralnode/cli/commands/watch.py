"""`ralnode watch`."""

from __future__ import annotations

import os
import shlex
import sys
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import asdict, replace
from pathlib import Path
from typing import Annotated

import typer
from rich.console import Group, RenderableType

from ralnode.api import NotFoundError, RefusedError, UsageError
from ralnode.cli import left_out
from ralnode.cli.context import global_options, node_client
from ralnode.cli.excluding import check_patterns
from ralnode.cli.install.grants import Service
from ralnode.cli.install.layout import Layout
from ralnode.cli.output import grid, plain, show
from ralnode.cli.pathargument import local_path
from ralnode.cli.text import clean
from ralnode.node.commands.jsonable import from_jsonable
from ralnode.node.commands.watching import FolderLine, FoldersAnswer, UnwatchParams, WatchParams

app = typer.Typer(rich_markup_mode="rich" if sys.stdout.isatty() else None)

Folder = Annotated[str, typer.Argument(metavar="FOLDER", help="A folder on this machine.")]


@app.callback(invoke_without_command=True)
def overview(ctx: typer.Context) -> None:
    """Keep folders of this machine stored in the pool.

    New and changed files are stored within seconds. What you delete in a watched folder stays in the pool.

    \b
    Examples:
      ralnode watch add ~/Pictures
      ralnode watch list
    """
    if ctx.invoked_subcommand is None:
        list_folders(ctx)


@app.command()
def add(
    ctx: typer.Context,
    folder: Folder,
    to: Annotated[
        str | None,
        typer.Option(metavar="PATH", help="Where its contents go; / is the top.", show_default="the folder's name"),
    ] = None,
    exclude: Annotated[
        list[str] | None, typer.Option(metavar="PATTERN", help="Leave this out, as in .gitignore; repeat for several.")
    ] = None,
    clear_excludes: Annotated[bool, typer.Option("--clear-excludes", help="Drop its earlier patterns.")] = False,
    hidden: Annotated[
        bool | None, typer.Option("--hidden/--no-hidden", help="Store hidden files.", show_default="yes, if it is new")
    ] = None,
) -> None:
    """Watch a folder, or change what a watched one leaves out.

    Repeating it also stores the folder's files again that were removed from the pool.

    For the service, use sudo: that gives it read-only access, and restarts it if the folder is in a home.

    \b
    Examples:
      ralnode watch add ~/Pictures
      ralnode watch add ~/code --to laptop/code --exclude node_modules
    """
    check_patterns(exclude or (), [local_path(folder)])
    _watch(ctx, WatchParams(_absolute(folder), to, tuple(exclude or ()), clear_excludes, hidden))


@app.command("list")
def list_folders(ctx: typer.Context) -> None:
    """List this machine's watched folders and their state.

    \b
    Examples:
      ralnode watch list --json
    """
    show(ctx, _folders(ctx), _format)


@app.command()
def move(
    ctx: typer.Context,
    old: Annotated[str, typer.Argument(metavar="OLD", help="Where the folder was.")],
    new: Annotated[str, typer.Argument(metavar="NEW", help="Where it is now.")],
) -> None:
    """Go on watching a folder that you have moved.

    \b
    Examples:
      ralnode watch move ~/Pictures /mnt/disk/Pictures
    """
    _watch(ctx, WatchParams(_absolute(new), moved_from=_absolute(old)))


@app.command()
def remove(
    ctx: typer.Context,
    folder: Folder,
    force: Annotated[bool, typer.Option("--force", help="Even if some files are not copied yet.")] = False,
) -> None:
    """Stop watching a folder. Its files stay, on the disk and in the pool.

    \b
    Examples:
      ralnode watch remove ~/Pictures
    """
    known = _folders_to_change(ctx)
    path, service = _as_listed(known, _absolute(folder)), _service(known)
    # Access outlasts the watching after an interrupted command, or once sources_dir has changed.
    if any(each.path == path for each in known.folders) or not (service and service.has_grant(Path(path))):
        path = _send(ctx, "remove", UnwatchParams(path, force)).path
    if service:
        _warn(service.revoke(Path(path)))
        service.update_sandbox()
    if force:
        _warn(["keep the folder: files that were not copied yet are only there"])
    show(ctx, {"removed": path}, lambda _: plain(f"no longer watching {path}; what was stored stays"))


def _watch(ctx: typer.Context, params: WatchParams) -> None:
    known = _folders_to_change(ctx)
    path, service = _as_listed(known, params.path), _service(known)
    old = next((each for each in known.folders if each.path == path), None)
    if old is None:
        _check_folder(path)
        if params.to is None and not params.moved_from:
            params = replace(params, to=Path(params.path).name)
    params = replace(params, path=path, moved_from=params.moved_from and _as_listed(known, params.moved_from))
    if service and Path(path).is_dir():
        _send(ctx, "add", replace(params, dry_run=True))
        typer.echo(f"giving the service read-only access to {clean(path)}", err=True)
        _warn(service.grant(Path(path)))
    line = _send(ctx, "add", params)
    if service:
        if params.moved_from and params.moved_from != path:
            _warn(service.revoke(Path(params.moved_from)))
        service.update_sandbox(Path(path) if old and old.state == "missing" else None)
    without = f", without {_leaves_out(line)}" if _leaves_out(line) else ""
    show(ctx, line, lambda _: plain(f"watching {line.path}; its files go to /{line.to}{without}"))


def _absolute(text: str) -> str:
    path = local_path(text).absolute()
    return os.path.realpath(path) if ".." in path.parts else str(path)


def _as_listed(known: FoldersAnswer, path: str) -> str:
    """Resolve a path here, since a service may not see its links, unless the node lists it as it is."""
    return path if any(each.path == path for each in known.folders) else os.path.realpath(path)


def _check_folder(path: str) -> None:
    try:
        os.scandir(path).close()
    except FileNotFoundError:
        raise NotFoundError(f"there is no folder {path}. Check the name, or mount its disk") from None
    except OSError as error:
        raise UsageError(f"cannot watch {path}: {error.strerror}. Nothing was changed") from None


def _folders(ctx: typer.Context) -> FoldersAnswer:
    return from_jsonable(FoldersAnswer, node_client(ctx).post("/v1/folders/list", {}, {}))


def _folders_to_change(ctx: typer.Context) -> FoldersAnswer:
    """List the folders. Raises RefusedError, with the command that works, if this user may not change them."""
    if global_options(ctx).node:
        raise RefusedError("watched folders are changed on their own machine; leave --node out")
    with suppress(RefusedError):
        if (known := _folders(ctx)).may_change:
            return known
    raise RefusedError(
        f"the node runs as another user. Nothing was changed. Run: sudo ralnode {shlex.join(sys.argv[1:])}"
    )


def _service(known: FoldersAnswer) -> Service | None:
    return Service.with_pid(Layout(), known.pid) if os.geteuid() == 0 else None


def _send(ctx: typer.Context, action: str, params: WatchParams | UnwatchParams) -> FolderLine:
    given = {name: value for name, value in asdict(params).items() if value is not None}
    return from_jsonable(FolderLine, node_client(ctx).post(f"/v1/folders/{action}", {}, given))


def _warn(notes: Iterable[str]) -> None:
    for note in notes:
        typer.echo(f"! {clean(note)}", err=True)


def _leaves_out(line: FolderLine) -> str:
    return ", ".join(line.excludes if line.includes_hidden else ("hidden files", *line.excludes))


def _format(answer: FoldersAnswer) -> RenderableType:
    if not answer.folders:
        return plain("This machine watches no folder. To add one: ralnode watch add ~/Pictures")
    numbers = ("WAITING", "LEFT OUT", "EXCLUDED")
    table = grid("FOLDER", "TO", "STATE", *numbers, "WITHOUT", right=numbers)
    for line in answer.folders:
        counts = (f"{count:,}" for count in (line.waiting_count, line.left_out_count, line.excluded_count))
        table.add_row(*map(plain, (line.path, f"/{line.to}", line.state, *counts, _leaves_out(line))))
    notes = [f"! {line.problem}" for line in answer.folders if line.problem]
    if any(line.state == "missing" for line in answer.folders):
        notes.append("If you have moved a folder: ralnode watch move OLD NEW")
    if any(line.left_out_count for line in answer.folders):
        notes.append("To see what is left out, and why: ralnode watch left-out")
    return Group(table, *map(plain, notes))


app.command("left-out")(left_out.command)
