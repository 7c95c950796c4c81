"""Implements `ralnode user`, which manages the pool's users through the control commands `user_*`."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Annotated, Any, Final

import typer
from rich.console import Group, RenderableType

from ralnode.api import UsageError
from ralnode.cli.advice import with_sudo
from ralnode.cli.answer_output import ask_and_show
from ralnode.cli.console import plain
from ralnode.cli.context import node_client
from ralnode.cli.option_checks import refuse_given, refuse_together
from ralnode.cli.password_input import read_password
from ralnode.cli.table import grid
from ralnode.cli.text import clean, format_time
from ralnode.protocol.users import ResetLinkAnswer, UserAnswer, UserLine, UsersAnswer

_OPTIONS: Final = ("--write", "--read", "--revoke", "--admin", "--password", "--password-stdin")


def command(
    ctx: typer.Context,
    words: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[add NAME | list | set NAME | reset NAME | remove NAME]", help="What to do.", show_default="list"
        ),
    ] = None,
    write: Annotated[
        list[str] | None,
        typer.Option(metavar="FOLDER", help="Let the user read and change this folder, and create it if needed."),
    ] = None,
    read: Annotated[
        list[str] | None, typer.Option(metavar="FOLDER", help="Let the user only read this folder.")
    ] = None,
    revoke: Annotated[list[str] | None, typer.Option(metavar="FOLDER", help="With set: take this folder away.")] = None,
    admin: Annotated[
        bool | None, typer.Option("--admin/--no-admin", help="Give full control of the pool, or take it away.")
    ] = None,
    password: Annotated[bool, typer.Option("--password", help="Ask for a new password, as add does anyway.")] = False,
    password_stdin: Annotated[
        bool, typer.Option("--password-stdin", help="Read the password from the first line of standard input.")
    ] = False,
) -> None:
    """A user signs in to the page and to WebDAV with one name and password, on any machine, and sees only their own
    folders. Repeat an option for several folders; / is the whole pool. `set` changes only what you name. Taking a right
    away ends the user's sessions, and the access keys and links that needed it. `reset` prints a link with which the user
    chooses a new password. A password that is set or used after `ralnode smb enable` opens SMB too.

    \b
    Examples:
      ralnode user add teen --write home/teen --read photos
      ralnode user add parent --admin --password-stdin < password-file
      ralnode user set teen --write homework --revoke photos
      ralnode user set teen --password
      ralnode user reset teen
      ralnode user remove teen
    """
    params: dict[str, Any] = {"read": read or [], "write": write or []} | ({} if admin is None else {"admin": admin})
    refuse_together(ctx, "--password", "--password-stdin")
    match words or ["list"]:
        case ["add", name]:
            refuse_given(ctx, "--revoke", because="a new user has no folders yet")
            if not (read or write or admin):
                raise UsageError("give the user a folder with --write or --read, or --admin. Nothing was changed")
            params |= {"name": name, "password": _new_password(ctx, name, from_stdin=password_stdin)}
            ask_and_show(ctx, UserAnswer, "user_add", params, partial(_format_change, verb="Added"))
        case ["set", name]:
            params |= {"name": name, "revoke": revoke or []}
            if password or password_stdin:
                params["password"] = _new_password(ctx, name, from_stdin=password_stdin)
            ask_and_show(ctx, UserAnswer, "user_set", params, partial(_format_change, verb="Changed"))
        case ["list"]:
            refuse_given(ctx, *_OPTIONS, because="only add and set take options")
            ask_and_show(ctx, UsersAnswer, "user_list", {}, lambda answer: _format_users(answer.users))
        case ["reset", name]:
            refuse_given(ctx, *_OPTIONS, because="the user chooses the password, and the rights stay")
            ask_and_show(ctx, ResetLinkAnswer, "user_reset_link", {"name": name}, _format_reset_link)
        case ["remove", name]:
            refuse_given(ctx, *_OPTIONS, because="remove ends the whole account (see `user set --revoke`)")
            ask_and_show(ctx, UserAnswer, "user_remove", {"name": name}, _format_removal)
        case _:
            raise UsageError("say one of: add NAME, list, set NAME, reset NAME, remove NAME")


def _new_password(ctx: typer.Context, name: str, *, from_stdin: bool) -> str:
    node_client(ctx).command("user_list")  # fail before the prompt if no node answers
    return read_password(repr(name), from_stdin=from_stdin)


def _format_change(answer: UserAnswer, verb: str) -> RenderableType:
    return Group(plain(f"{verb} the user {answer.user.name}."), _format_users([answer.user]), *_format_notes(answer))


def _format_reset_link(answer: ResetLinkAnswer) -> RenderableType:
    """Print the notes to standard error, and return only the link, which scripts read."""
    for note in answer.notes:
        typer.echo(with_sudo(clean(note)), err=True)
    return plain(answer.url)


def _format_removal(answer: UserAnswer) -> RenderableType:
    return Group(plain(f"Removed the user {answer.user.name}."), *_format_notes(answer))


def _format_users(users: Sequence[UserLine]) -> RenderableType:
    if not users:
        return plain(with_sudo("no users yet; create one: ralnode user add NAME --write FOLDER"))
    table = grid("USER", "RIGHT", "FOLDER")
    for user in users:
        rights = [*(("write", each) for each in user.write), *(("read", each) for each in user.read)]
        for right, folder in rights or [("admin", "/") if user.is_admin else ("none", "")]:
            remark = " (does not exist)" if folder in user.missing else ""
            table.add_row(plain(user.name), plain(right), plain(folder + remark))
        for right, folders in (("write", user.kept_write), ("read", user.kept_read)):
            for folder in folders:
                table.add_row(plain(user.name), plain(right), plain(f"{folder} (after --no-admin)"))
    links = [
        plain(f"{user.name} has an open reset link until {format_time(user.reset_link_expires_unix_ms)}.")
        for user in users
        if user.reset_link_expires_unix_ms
    ]
    return Group(table, *links)


def _format_notes(answer: UserAnswer) -> list[RenderableType]:
    return [plain(with_sudo(note)) for note in answer.notes]
