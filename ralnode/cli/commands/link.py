"""Implements `ralnode link`, which creates, lists and revokes sharing links through the control commands `link_*`."""

from __future__ import annotations

from functools import partial
from typing import Annotated

import typer
from rich.console import Group, RenderableType

from ralnode.api import UsageError
from ralnode.cli.advice import with_sudo
from ralnode.cli.answer_output import ask_and_show
from ralnode.cli.console import plain
from ralnode.cli.option_checks import refuse_together
from ralnode.cli.password_input import read_password
from ralnode.cli.table import grid
from ralnode.cli.text import clean, format_time
from ralnode.protocol.links import LinksAnswer, NewLinkAnswer, RemovedLinkAnswer
from ralnode.util.quantities import parse_duration


def command(
    ctx: typer.Context,
    words: Annotated[
        list[str] | None,
        typer.Argument(metavar="[add PATH | list | remove ID]", help="What to do.", show_default="list"),
    ] = None,
    expires: Annotated[
        str | None, typer.Option(metavar="DURATION", help="With add: how long the link works.", show_default="7d")
    ] = None,
    password: Annotated[bool, typer.Option("--password", help="With add: ask for a password for visitors.")] = False,
    password_stdin: Annotated[
        bool, typer.Option("--password-stdin", help="With add: read that password from standard input.")
    ] = False,
) -> None:
    """Whoever has the link and can reach the status page may read that file or folder, and nothing else. The link is
    printed only once. It opens what is there now: files that are added or changed later are not shared. It
    follows a rename.

    \b
    Examples:
      ralnode link add photos/rome
      ralnode link add taxes/2026.pdf --expires 2h --password
      ralnode link list
      ralnode link remove 3fa85f6457b1    the ID from the list, or the link itself
    """
    match words or ["list"]:
        case ["add", path]:
            params: dict[str, object] = {"path": path, **_expiry(expires)}
            refuse_together(ctx, "--password", "--password-stdin")
            if password or password_stdin:
                params["password"] = read_password("the link", from_stdin=password_stdin)
            ask_and_show(
                ctx, NewLinkAnswer, "link_add", params, partial(_format_added, has_password="password" in params)
            )
        case ["list"] | ["remove", _] if password or password_stdin:
            raise UsageError("a password goes only with add. Nothing was changed")
        case ["list"] | ["remove", _] if expires is not None:
            raise UsageError("--expires goes only with add. Nothing was changed")
        case ["list"]:
            ask_and_show(ctx, LinksAnswer, "link_list", {}, _format_list)
        case ["remove", link]:
            ask_and_show(ctx, RemovedLinkAnswer, "link_remove", {"link": link}, _format_removed)
        case _:
            raise UsageError("say one of: add PATH, list, remove ID")


def _expiry(text: str | None) -> dict[str, float]:
    try:
        return {} if text is None else {"expires_seconds": parse_duration(text, may_be_months=True)}
    except ValueError as error:
        raise UsageError(f"--expires: {error}. Nothing was changed") from None


def _format_added(answer: NewLinkAnswer, *, has_password: bool) -> RenderableType:
    """Print the notes about a new link to standard error, and return only its URL, which scripts read."""
    until = format_time(answer.expires_unix_ms)
    notice = with_sudo(
        f"This link opens {answer.path} as it is now, until {until}. To revoke it: ralnode link remove {answer.id}"
    )
    lock = "It has a password." if has_password else "It has no password."
    for line in filter(None, (notice, lock, *map(with_sudo, (answer.warning, *answer.notes)))):
        typer.echo(clean(line), err=True)
    return plain(answer.url)


def _format_list(answer: LinksAnswer) -> RenderableType:
    if not answer.links:
        return plain(with_sudo("no links; create one: ralnode link add PATH"))
    table = grid("ID", "EXPIRES", "OPENS")
    for link in answer.links:
        opens = link.path if link.is_there else f"nothing: {link.path} was changed, moved or deleted"
        opens += f" (shared by {link.user})" * bool(link.user) + " (with a password)" * link.has_password
        table.add_row(plain(link.id), plain(format_time(link.expires_unix_ms)), plain(opens))
    return table


def _format_removed(answer: RemovedLinkAnswer) -> RenderableType:
    return Group(plain(f"Revoked the link to {answer.path}."), *map(plain, answer.notes))
