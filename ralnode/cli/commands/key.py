"""Implements `ralnode key`, which manages the keys of other programs through the control command `token`."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import Annotated, Final

import typer
from rich.console import Group, RenderableType
from rich.table import Table
from rich.text import Text

from ralnode.api import UsageError
from ralnode.api.paths import path_argument
from ralnode.cli.advice import with_sudo
from ralnode.cli.console import plain
from ralnode.cli.context import node_client
from ralnode.cli.option_checks import refuse_given
from ralnode.cli.output import show
from ralnode.cli.table import grid
from ralnode.cli.text import clean, format_time
from ralnode.protocol.answers import SignInLines, TokenLine, TokensAnswer
from ralnode.util.wall_clock import wall_ms

_ONE_ADDRESS: Final = "Locks and conditional writes need one address. Give programs that share files the same one."
_NO_EXPIRY: Final = (
    "a key for S3 and WebDAV lasts until you remove it (for access that expires, see `ralnode link add --expires`)"
)


def command(
    ctx: typer.Context,
    words: Annotated[
        list[str] | None,
        typer.Argument(metavar="[add NAME | list | remove NAME]", help="What to do.", show_default="list"),
    ] = None,
    scope: Annotated[
        list[str] | None,
        typer.Option(
            "--scope",
            help="read or write for S3 and WebDAV; view, add, metrics or admin for the status page; repeat it for several.",
            show_default="view",
        ),
    ] = None,
    folder: Annotated[
        str | None, typer.Option(metavar="FOLDER", help="With read or write: only for this folder.")
    ] = None,
    days: Annotated[int, typer.Option(help="Days until it expires. Not with read or write.")] = 90,
) -> None:
    """With the scope read or write, backup programs and file managers can use your files through S3 or WebDAV. All they ask for is printed.
    Such a key is valid on all machines until you remove it. Conditional writes and locks hold on one machine only, so give
    programs that share files the same address.

    With the other scopes, programs can use the API of the status page. They send the key as `Authorization: Bearer ral_…`.
    It is shown only once.

    \b
    Examples:
      ralnode key add restic --scope write --folder backups
      ralnode key add prometheus --scope metrics --days 3650
      ralnode key list
      ralnode key remove restic
    """
    if folder is not None and not folder.strip("/"):
        raise UsageError("--folder names no folder. Nothing was changed. For the whole pool, leave it out")
    params = _parse_action(words or ["list"])
    if params["action"] != "add":
        refuse_given(ctx, "--scope", "--folder", "--days", because="only `key add` takes options")
    elif {"read", "write"} & set(scope or ()):
        refuse_given(ctx, "--days", because=_NO_EXPIRY)
    params |= {"scopes": list(scope or ("view",)), "days": days, "folder": folder or ""}
    written = (folder or "").strip("/") if "write" in (scope or ()) else ""
    answer = node_client(ctx).ask(TokensAnswer, "token", params)
    # A node that still runs the last release leaves `token` out, but scripts read it.
    show(ctx, replace(answer, token=answer.secret), partial(_format, written=written))


def _parse_action(words: list[str]) -> dict[str, object]:
    """Turn the command's arguments into the parameters `action` and `name`. Raise UsageError for other words."""
    match words:
        case ["list"]:
            return {"action": "list"}
        case ["add" | "remove" as action, name]:
            return {"action": action, "name": name}
    raise UsageError(f"cannot understand {' '.join(words)!r}; there are: add NAME, list, remove NAME")


def _format(answer: TokensAnswer, written: str = "") -> RenderableType:
    """Render a new key or the list of keys. `written` is the folder to which a new key may write."""
    if answer.sign_in:
        lines = (line for each in answer.sign_in for line in (plain(f"{each.programs}:"), _fields(each), ""))
        return Group(*lines, plain(_ONE_ADDRESS), *(_protection(written) if written else ()))
    return (
        Text(clean(answer.secret)) if answer.secret else Group(_format_list(answer.tokens), *map(plain, answer.notes))
    )


def _protection(folder: str) -> tuple[Text, ...]:
    """Return advice on protecting `folder` against deletions by the program that gets the key."""
    return (
        plain("If the folder has a keep time, nothing that this key deletes or replaces goes sooner. To set one:"),
        plain(with_sudo(f"  ralnode set {path_argument(folder)} --keep 30d --create")),
    )


def _fields(lines: SignInLines) -> Table:
    table = Table.grid(padding=(0, 2))
    for name, value in lines.fields.items():
        table.add_row(plain(f"  {name}"), plain(value))
    return table


def _format_list(tokens: tuple[TokenLine, ...]) -> Table | Text:
    if not tokens:
        return Text(with_sudo("there are no keys; create one: ralnode key add NAME"))
    table = grid("NAME", "PERMISSIONS", "FOLDER", "EXPIRES")
    for token in tokens:
        table.add_row(
            plain(token.name),
            plain(", ".join(token.scopes)),
            plain(token.folder),
            _format_expiry(token.expires_unix_ms),
        )
    return table


def _format_expiry(unix_ms: int) -> str:
    if not unix_ms:
        return "never"
    return f"{format_time(unix_ms)}{' (expired)' if unix_ms <= wall_ms() else ''}"
