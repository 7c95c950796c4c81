"""The subcommands of `ralnode smb`. They check what the user has typed and print the result; sharing.py does the work."""

from __future__ import annotations

import os
import platform
import shlex
import sys
from dataclasses import dataclass
from typing import Annotated, Final

import typer
from rich.console import RenderableType

from ralnode.api import NotFoundError, RefusedError, UnavailableError, UsageError
from ralnode.cliapi.node import node_client
from ralnode.cliapi.terminal import grid, plain, refuse_given, show
from ralnode_command_mount.fuse import device
from ralnode_command_mount.smb import folders, samba, sharing
from ralnode_command_mount.smb.places import Places
from ralnode_command_mount.smb.share import Share, check_name, comparable, default_name, find_account
from ralnode_command_mount.smb.units import installed_shares

PLACES: Final = Places()

app = typer.Typer(rich_markup_mode="rich" if sys.stdout.isatty() else None)


@dataclass(frozen=True, slots=True)
class ShareStatus:
    """A share as `--json` prints it."""

    name: str
    folder: str
    user: str
    mount_point: str
    unit: str
    is_mounted: bool


@app.callback(invoke_without_command=True)
def overview(ctx: typer.Context) -> None:
    """Share a folder of the pool over SMB, through Samba.

    Each share is for one user of this machine, and comes back at every start. Without a command it lists the shares.

    \b
    Examples:
      sudo ralnode smb add photos --user anna
      ralnode smb list
    """
    if ctx.invoked_subcommand is None:
        list_shares(ctx)


@app.command("add")
def add(
    ctx: typer.Context,
    folder: Annotated[str, typer.Argument(metavar="FOLDER", help="A folder of the pool, or / for all of it.")],
    user: Annotated[str, typer.Option(metavar="NAME", help="The Unix account that alone may use the share.")],
    name: Annotated[
        str | None, typer.Option("--name", metavar="SHARE", help="The share's name; by default the folder's.")
    ] = None,
) -> None:
    """Share a folder with one user, now and at every start.

    Needs root, systemd, Samba and fuse3. Guests and other accounts are refused, and Samba's other shares stay as they are.

    \b
    Example:
      sudo ralnode smb add photos --user anna
    """
    refuse_given(ctx, "--node", because="a share is served by the node on this machine")
    path, account = folders.check_folder(folder), find_account(user)
    name = check_name(default_name(path) if name is None else name)
    _require_root("adding")
    samba.check_installed(PLACES.samba_config)
    device.fusermount()
    if not PLACES.has_systemd:
        raise UnavailableError("a share needs systemd, which is not running on this machine. Nothing was changed")
    client = node_client(ctx)
    path, exists = folders.look_up(client, path)
    share = Share(name, path, user)
    is_served = sharing.add_share(PLACES, share, account, client.socket_path().absolute())
    lines = [f"{_describe(share)} is shared as //{platform.node()}/{name}, for {user} alone."]
    if not exists:
        lines.append("The pool has no such folder yet. It is made when the first file is stored there.")
        lines.append("If a folder of that name was renamed or deleted, clients cannot list the share until then.")
    lines.append(f"Samba has passwords of its own. If {user} has none yet: sudo smbpasswd -a {shlex.quote(user)}")
    if not is_served:
        lines.append("Samba is not running. On Debian and Ubuntu: sudo systemctl enable --now smbd")
    show(ctx, _status(share), lambda _: "\n".join(lines))


@app.command("list")
def list_shares(ctx: typer.Context) -> None:
    """List the shares of this machine, and whether their folders are mounted.

    \b
    Example:
      ralnode smb list --json
    """
    refuse_given(ctx, "--node", "--socket", "--config", because="this lists the shares of this machine")
    shares = [_status(share) for share in installed_shares(PLACES)]
    show(ctx, {"shares": shares}, lambda _: _format_shares(shares))


@app.command("remove")
def remove(
    ctx: typer.Context,
    name: Annotated[str | None, typer.Argument(metavar="SHARE", help="The share's name, or its folder.")] = None,
    every: Annotated[bool, typer.Option("--all", help="Remove all shares that `ralnode smb add` has made.")] = False,
) -> None:
    """Stop sharing a folder, and disconnect its clients. The files stay in the pool.

    \b
    Example:
      sudo ralnode smb remove photos
    """
    refuse_given(ctx, "--node", "--socket", "--config", because="this removes a share of this machine")
    if every == (name is not None):
        raise UsageError("give either the name of a share or --all. Nothing was changed")
    shares = installed_shares(PLACES)
    if name is not None:
        shares = [_find(shares, name)]
    _require_root("removing")
    for share in shares:
        sharing.remove_share(PLACES, share)
    lines = [f"Removed the share {each.name} of {each.user}. {_describe(each)} keeps its files." for each in shares]
    show(ctx, {"removed": shares}, lambda _: "\n".join(lines) or "This machine has no shares.")


@app.command("mend", hidden=True)
def mend(ctx: typer.Context) -> None:
    """Bring the shares' units up to date. An upgrade runs this, and then restarts them.

    \b
    Example:
      sudo ralnode smb mend
    """
    refuse_given(ctx, "--node", "--socket", "--config", because="this mends the shares of this machine")
    _require_root("mending")
    sharing.mend_shares(PLACES)


def _find(shares: list[Share], typed: str) -> Share:
    """Return the share with a name, or else the only share of a folder."""
    found = [each for each in shares if comparable(each.name) == comparable(typed)]
    found = found or [each for each in shares if typed and each.folder == typed.strip("/")]
    if not found:
        raise NotFoundError(f"there is no share {typed!r}. Nothing was changed. See: ralnode smb list")
    if len(found) > 1:
        names = ", ".join(each.name for each in found)
        raise UsageError(f"{typed!r} has several shares: {names}. Nothing was changed. Name one of them")
    return found[0]


def _require_root(doing: str) -> None:
    if os.geteuid() != 0:
        raise RefusedError(f"{doing} a share needs root. Nothing was changed. Run it with sudo")


def _status(share: Share) -> ShareStatus:
    mount_point = PLACES.mount_point(share)
    is_mounted = os.path.ismount(mount_point)  # it is false for a dead mount too
    return ShareStatus(share.name, share.folder, share.user, str(mount_point), PLACES.unit(share).name, is_mounted)


def _describe(share: Share) -> str:
    return f"The folder {share.folder}" if share.folder else "The whole pool"


def _format_shares(shares: list[ShareStatus]) -> RenderableType:
    if not shares:
        return "This machine has no shares. To add one: sudo ralnode smb add FOLDER --user NAME"
    table = grid("SHARE", "FOLDER", "USER", "STATE")
    for each in shares:
        state = "mounted" if each.is_mounted else f"down; see: systemctl status {each.unit}"
        table.add_row(*map(plain, (each.name, each.folder or "/", each.user, state)))
    return table
