"""The subcommands of `ralnode smb`. They check what the user has typed and print the result; other modules do the work."""

from __future__ import annotations

import os
import platform
import shlex
import sys
from dataclasses import asdict, dataclass
from typing import Annotated, Final

import typer
from rich.console import Group, RenderableType

from ralnode.access.nt_hashes import fingerprint_of
from ralnode.api import NotFoundError, RefusedError, UnavailableError, UsageError
from ralnode.cli.advice import with_sudo
from ralnode.cli.confirmation import confirm
from ralnode.cli.system import find_fusermount
from ralnode.cliapi.node import node_client
from ralnode.cliapi.terminal import clean, global_options, grid, plain, refuse_given, show
from ralnode.text.policy_text import parse_setting
from ralnode.util.phrases import join_words
from ralnode_smb import enabling, folders, helper, machine, other_shares, samba, sending, sharing, state
from ralnode_smb.messages import SendParams, Sent, Servers, SmbAccounts
from ralnode_smb.places import Places
from ralnode_smb.share import Share, check_name, comparable, default_name, find_account
from ralnode_smb.units import installed_shares, is_active
from ralnode_smb.user_plan import SIGN_IN

PLACES: Final = Places()

app = typer.Typer(rich_markup_mode="rich" if sys.stdout.isatty() else None)

_ANNOUNCERS: Final = (
    (("avahi-daemon",), "Macs and Linux desktops will not list this machine until avahi-daemon is installed and runs."),
    (("wsdd", "wsdd2", "wsdd-server"), "Windows will not list this machine until wsdd or wsdd2 is installed and runs."),
)
"""The services that announce the machine without configuration. Each group has the advice to give if none runs."""


@dataclass(frozen=True, slots=True)
class ShareStatus:
    """A share as `--json` prints it."""

    name: str
    folder: str
    user: str
    mount_point: str
    unit: str
    is_mounted: bool
    is_time_machine: bool


@app.callback(invoke_without_command=True)
def overview(ctx: typer.Context) -> None:
    """Share a folder of the pool over SMB, through Samba.

    `enable` serves all users of the pool, with their own passwords and rights. `add` shares one folder with one Unix
    account. Without a command it lists the shares.

    \b
    Examples:
      sudo ralnode smb enable
      ralnode smb list
    """
    if ctx.invoked_subcommand is None:
        list_shares(ctx)


@app.command("enable")
def enable(
    ctx: typer.Context,
    encrypt: Annotated[
        bool | None,
        typer.Option("--encrypt/--no-encrypt", help="Refuse clients that cannot encrypt. All others encrypt anyway."),
    ] = None,
    install_samba: Annotated[
        bool, typer.Option("--install-samba", help="Install Samba and fuse3 with apt if they are missing.")
    ] = False,
) -> None:
    """Let the pool's users open their folders over SMB.

    Names, passwords and rights are those of `ralnode user`. The output names the users whose password this machine
    lacks, and says how to get it. Needs root, systemd, Samba and fuse3. Samba's other shares are closed to these users,
    and listed.

    \b
    Example:
      sudo ralnode smb enable
    """
    refuse_given(ctx, "--node", because="a share is served by the node on this machine")
    _require_root("enabling a share")
    if install_samba:
        samba.install(PLACES.samba_config)
    _check_machine()
    client = node_client(ctx)
    warnings = enabling.enable(PLACES, client, requires_encryption=encrypt) + _missing_parts(PLACES)
    report = state.read_report(PLACES)
    user_count = len(client.ask(SmbAccounts, "smb_accounts").accounts)
    headline = plain(f"SMB is enabled at //{platform.node()}. {_count_served(report, user_count)}")
    output = Group(headline, _format_report(report), *map(plain, warnings))
    show(ctx, {"users": report, "warnings": warnings}, lambda _: output)


@app.command("send-passwords")
def send_passwords(
    ctx: typer.Context,
    recipient: Annotated[
        str, typer.Argument(metavar="MACHINE", help="The fingerprint that the other machine prints, or its name.")
    ],
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Do not ask. This needs the fingerprint.")] = False,
) -> None:
    """Give another machine the users' SMB passwords.

    Run this as root on a machine that serves the users. `smb enable` and `smb list` on the other machine print the
    command with its fingerprint. If you give a name, compare the fingerprints before you agree, because any member can
    take any name. Root on that machine can then sign in to SMB as these users.

    \b
    Example:
      sudo ralnode smb send-passwords garage
    """
    refuse_given(ctx, "--node", because="only root on this machine can open its passwords")
    _require_root("sending the passwords")
    setup = state.read_setup(PLACES)
    if setup is None:
        raise RefusedError("SMB is not enabled here. Nothing was changed. Run this on a machine that serves the users")
    client = node_client(ctx)
    servers = client.ask(Servers, "smb_servers").servers
    own = client.ask(SmbAccounts, "smb_accounts")
    sending.refuse_if_lacking(own)
    server = sending.find_recipient(servers, recipient)
    fingerprint = fingerprint_of(server.public_key)
    if recipient != fingerprint and (yes or not sys.stdin.isatty()):
        raise UsageError(
            "a script must give the fingerprint, because any member can take any name. Nothing was changed. "
            "Use the command that `sudo ralnode smb list` prints on that machine, and add --yes"
        )
    check = "" if recipient == fingerprint else " `sudo ralnode smb list` there must show that fingerprint."
    confirm(f"give the users' SMB passwords to {clean(server.name)} ({fingerprint})", check, yes=yes)
    resealed = sending.reseal(own.accounts, setup.private_key, server.public_key)
    sent = client.ask(Sent, "smb_send", asdict(SendParams(server.public_key, tuple(resealed))))
    show(ctx, sent, _format_sent)


@app.command("disable")
def disable(ctx: typer.Context) -> None:
    """Undo `enable`, and delete the users' SMB passwords.

    The files and the shares of `add` stay. Another `enable` needs `send-passwords`, or a new sign-in of each user.

    \b
    Example:
      sudo ralnode smb disable
    """
    refuse_given(ctx, "--node", "--socket", "--config", because="this removes shares of this machine")
    _require_root("removing a share")
    was_enabled = PLACES.pool_unit.exists()
    warnings = enabling.disable(PLACES) if was_enabled else []
    headline = "Removed the shares of the pool's users. The files stay." if was_enabled else "SMB was not enabled here."
    show(ctx, {"was_enabled": was_enabled, "warnings": warnings}, lambda _: "\n".join([headline, *warnings]))


@app.command("add")
def add(
    ctx: typer.Context,
    folder: Annotated[str, typer.Argument(metavar="FOLDER", help="A folder of the pool, or / for all of it.")],
    user: Annotated[str, typer.Option(metavar="NAME", help="The Unix account that alone may use the share.")],
    name: Annotated[
        str | None, typer.Option("--name", metavar="SHARE", help="The share's name; by default the folder's.")
    ] = None,
    time_machine: Annotated[
        bool, typer.Option("--time-machine", help="Make a new folder for a Mac's backups. It keeps no trash.")
    ] = False,
    quota: Annotated[
        str | None, typer.Option(metavar="SIZE", help="The space that Time Machine may fill, such as 500GB.")
    ] = None,
) -> None:
    """Share a folder with one Unix account, now and at every start.

    Needs root, systemd, Samba and fuse3. Guests and other accounts are refused, and Samba's other shares stay as they are.

    \b
    Examples:
      sudo ralnode smb add photos --user anna
      sudo ralnode smb add backups/mac --user anna --time-machine --quota 500GB
    """
    refuse_given(ctx, "--node", because="a share is served by the node on this machine")
    path, account = folders.check_folder(folder), find_account(user)
    name = check_name(default_name(path) if name is None else name)
    quota_bytes = None if quota is None else parse_setting("quota", quota)
    if time_machine and not quota_bytes:
        raise UsageError("Time Machine fills all the space that it gets, so give --quota SIZE. Nothing was changed")
    if quota is not None and not time_machine:
        raise UsageError("--quota needs --time-machine. Nothing was changed. Use: ralnode set FOLDER --quota SIZE")
    _require_root("adding a share")
    _check_machine()
    client = node_client(ctx)
    path, exists = folders.look_up(client, path)
    share = Share(name, path, user, time_machine)
    prepare = folders.plan_backup_folder(client, path, quota_bytes, exists=exists) if quota_bytes else lambda: None
    others = sharing.add_share(PLACES, share, account, client.socket_path().absolute(), prepare)
    lines = [f"{_describe(share)} is shared as //{platform.node()}/{name}, for {user} alone."]
    if time_machine:
        lines.append("This folder keeps no trash and no earlier versions. Whatever is deleted there is gone for good.")
        lines.append("Samba announces it to Macs after a restart. When no files are open: sudo systemctl restart smbd")
    elif not exists:
        lines.append("The pool has no such folder yet. It is made when the first file is stored there.")
        lines.append("If a folder of that name was renamed or deleted, clients cannot list the share until then.")
    lines.append(f"Samba has passwords of its own. If {user} has none yet: sudo smbpasswd -a {shlex.quote(user)}")
    if others:
        lines.append(f"These files are also shared by {', '.join(others)}. Locks do not hold between machines.")
    lines += _missing_parts(PLACES)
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
    report = _users_report()
    parts = [_format_report(report)] if report else []
    if shares or not report:
        parts.append(_format_shares(shares))
    fault = machine.why_samba_ignores_shares(PLACES)
    if fault:
        parts.append(plain(f"Samba serves none of these shares: {fault}"))
    show(ctx, {"shares": shares, "users": report, "fault": fault}, lambda _: Group(*parts))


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
    _require_root("removing a share")
    for share in shares:
        sharing.remove_share(PLACES, share)
    lines = [f"Removed the share {each.name} of {each.user}. {_describe(each)} keeps its files." for each in shares]
    show(ctx, {"removed": shares}, lambda _: "\n".join(lines) or "This machine has no shares.")


@app.command("large-streams")
def large_streams(ctx: typer.Context) -> None:
    """Give every file more room for alternate data streams.

    `enable` does this too. It cannot be undone.

    \b
    Example:
      ralnode smb large-streams
    """
    refuse_given(ctx, "--node", because="this holds for the whole pool")
    node_client(ctx).command("large_attributes")
    show(ctx, {"has_large_streams": True}, lambda _: "Every file now has room for at least 4 KiB of streams.")


@app.command("helper", hidden=True)
def run_helper(
    ctx: typer.Context,
    close: Annotated[bool, typer.Option("--close", help="Only close the shares of the pool's users.")] = False,
) -> None:
    """Keep the shares in step with the pool. The unit ralnode-smb-root-helper runs this.

    \b
    Example:
      sudo ralnode smb helper
    """
    refuse_given(ctx, "--node", "--socket", "--config", because="each share's unit names its node")
    _require_root("serving a share")
    if close:
        helper.close(PLACES)
    else:
        helper.run(PLACES)


@app.command("mend")
def mend(ctx: typer.Context) -> None:
    """Bring the shares' units and options up to date.

    Run this after installing a module of Samba, or after smb.conf was replaced. An upgrade of ralnode runs it by itself.

    \b
    Example:
      sudo ralnode smb mend
    """
    refuse_given(ctx, "--node", "--socket", "--config", because="this mends the shares of this machine")
    _require_root("mending a share")
    closed = sharing.mend_shares(PLACES)
    lines = other_shares.describe_closed(closed)
    if PLACES.shares_config.exists():
        lines += _describe_lack_of_encryption(PLACES)
    if lines or global_options(ctx).json:
        show(ctx, {"closed": closed, "notes": lines}, lambda _: "\n".join(lines))


def _find(shares: list[Share], typed: str) -> Share:
    """Return the share with a name, or else the only share of a folder."""
    found = [each for each in shares if comparable(each.name) == comparable(typed)]
    found = found or [each for each in shares if typed and each.folder == typed.strip("/")]
    if not found:
        hint = "The users' shares follow `ralnode user set`" if PLACES.pool_unit.exists() else "See: ralnode smb list"
        raise NotFoundError(f"there is no share {typed!r} from `ralnode smb add`. Nothing was changed. {hint}")
    if len(found) > 1:
        names = ", ".join(each.name for each in found)
        raise UsageError(f"{typed!r} has several shares: {names}. Nothing was changed. Name one of them")
    return found[0]


def _require_root(doing: str) -> None:
    if os.geteuid() != 0:
        raise RefusedError(f"{doing} needs root. Nothing was changed. Run it with sudo")


def _check_machine() -> None:
    samba.check_installed(PLACES.samba_config)
    find_fusermount()
    if not PLACES.has_systemd:
        raise UnavailableError("a share needs systemd, which is not running on this machine. Nothing was changed")


def _users_report() -> state.Report | None:
    """Return the state of the users' shares, or None if SMB is not enabled for them."""
    if not PLACES.pool_unit.exists():
        return None
    if PLACES.report.exists() and not os.access(PLACES.report, os.R_OK):
        return state.Report(notes=("SMB is enabled for the pool's users. To see their shares, run this with sudo.",))
    report = state.read_report(PLACES)
    if not report.closed_because and not is_active(PLACES.pool_unit.name):
        return state.Report(f"their mount is down. See: systemctl status {PLACES.pool_unit.stem}")
    if not report.closed_because and os.geteuid() == 0 and not samba.tell_server(PLACES.samba_config, "ping"):
        return state.Report("Samba is not running. See: systemctl status smbd")
    return report


def _count_served(report: state.Report, user_count: int) -> str:
    """Return a sentence on how many of the pool's users can open a share at this moment."""
    if not user_count:
        return "The pool has no users yet."
    served: set[str] = set()
    if samba.tell_server(PLACES.samba_config, "ping"):
        for share in report.shares:
            served.update(share.read, share.write)
    return f"{len(served)} of {user_count} {'user' if user_count == 1 else 'users'} can open their folders there."


def _format_report(report: state.Report) -> RenderableType:
    if report.closed_because:
        return plain(f"The shares of the pool's users are closed: {report.closed_because}")
    if not (report.shares or report.notes):
        return plain(with_sudo("No user has a folder yet. To add one: ralnode user add NAME --write FOLDER"))
    table = grid("SHARE", "FOLDER", "WRITE", "READ")
    for each in report.shares:
        table.add_row(*map(plain, (each.name, each.folder or "/", ", ".join(each.write), ", ".join(each.read))))
    return Group(*([table] if report.shares else []), *map(plain, report.notes))


def _format_sent(sent: Sent) -> str:
    lines = [f"Sent the SMB passwords of {join_words(sent.users) if sent.users else 'no user'} to {sent.machine}."]
    if sent.missing:
        lines.append(f"Neither machine has the password of {join_words(sent.missing)}.")
        lines.append(f"Unless a third machine can send it, each of them needs {SIGN_IN}.")
    return "\n".join(map(clean, lines))


def _status(share: Share) -> ShareStatus:
    mount_point = PLACES.mount_point(share)
    is_mounted = os.path.ismount(mount_point)  # it is false for a dead mount too
    return ShareStatus(
        share.name,
        share.folder,
        share.user,
        str(mount_point),
        PLACES.unit(share).name,
        is_mounted,
        share.is_time_machine,
    )


def _describe(share: Share) -> str:
    return f"The folder {share.folder}" if share.folder else "The whole pool"


def _format_shares(shares: list[ShareStatus]) -> RenderableType:
    if not shares:
        return "This machine has no shares. To serve the pool's users: sudo ralnode smb enable"
    table = grid("SHARE", "FOLDER", "USER", "STATE")
    for each in shares:
        condition = "mounted" if each.is_mounted else f"down; see: systemctl status {each.unit}"
        table.add_row(*map(plain, (each.name, each.folder or "/", each.user, condition)))
    return table


def _describe_lack_of_encryption(places: Places) -> list[str]:
    if not samba.forbids_encryption(places.samba_config):
        return []
    return [f"No share can be encrypted until you remove `smb encrypt = off` from [global] in {places.samba_config}."]


def _missing_parts(places: Places) -> list[str]:
    """Return a sentence for each optional program or Samba module that this machine lacks."""
    lines = [line for units, line in _ANNOUNCERS if not is_active(*units)]
    lines += _describe_lack_of_encryption(places)
    if not samba.has_lookup_module():
        lines.append("Large folders will be slow. Run: sudo apt install samba-vfs-glusterfs && sudo ralnode smb mend")
    if not samba.tell_server(places.samba_config, "ping"):
        lines.append("Samba is not running. On Debian and Ubuntu: sudo systemctl enable --now smbd")
    return lines
