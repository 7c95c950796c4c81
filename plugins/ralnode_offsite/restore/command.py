"""The options and the output of `ralnode offsite restore`. procedure.py does the work."""

from __future__ import annotations

import os
import signal
import sys
from pathlib import Path
from typing import Annotated

import typer

from ralnode.api import LocalError, UsageError
from ralnode.api.filenames import escape_typed
from ralnode.api.paths import check_path
from ralnode.api.quantities import format_size
from ralnode.api.typed_text import decode_text
from ralnode.cli.context import global_options, node_client
from ralnode.cli.output import show
from ralnode.cli.text import clean, count
from ralnode.core.typed_secrets import ask_secret
from ralnode_offsite import restic
from ralnode_offsite.restore import procedure
from ralnode_offsite.restore.messages import Restore, RestoreParams


def restore(
    ctx: typer.Context,
    repository: Annotated[
        str | None, typer.Argument(metavar="[REPOSITORY]", help="The restic repository. Default: RESTIC_REPOSITORY.")
    ] = None,
    password_file: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Read the repository's password from this file.")
    ] = None,
    snapshot: Annotated[
        str | None, typer.Option(metavar="ID", help="Take the files from this snapshot, not the newest complete one.")
    ] = None,
    folder: Annotated[
        str | None, typer.Option(metavar="PATH", help="Restore only this folder or file, and no users or keys.")
    ] = None,
    merge: Annotated[bool, typer.Option("--merge", help="Keep the pool's files, and add the missing ones.")] = False,
    overwrite: Annotated[
        bool, typer.Option("--overwrite", help="Also replace the files, settings and users that differ.")
    ] = False,
    no_users: Annotated[bool, typer.Option("--no-users", help="Restore no users, keys or notifications.")] = False,
    give_up: Annotated[
        bool, typer.Option("--give-up", help="End an unfinished restore, so that off-site copies are made again.")
    ] = False,
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Do not ask.")] = False,
) -> None:
    """Bring files, settings and users back from the off-site copy.

    Needs restic and fuse3, but no spare disk. It asks for the password unless restic's variables give it. Repeat the
    command to resume after an interruption; no off-site copy is made until it has finished. It deletes no file.

    \b
    Examples:
      ralnode offsite restore sftp:backup@example.org:pool
      ralnode offsite restore /mnt/usb/pool --snapshot 4f2a91c0 --folder photos --merge
    """
    if global_options(ctx).node:
        raise UsageError("this works with the node on this machine only: leave --node out. Nothing was changed")
    if "" in (repository, snapshot, folder):
        raise UsageError("the repository, --snapshot and --folder cannot be empty. Nothing was changed")
    if give_up:
        if any((repository, password_file, snapshot, folder, merge, overwrite, no_users)):
            raise UsageError("--give-up takes no repository, and no option but --yes. Nothing was changed")
        show(ctx, procedure.give_up(node_client(ctx), yes=yes), _format_given_up)
        return
    if merge and overwrite:
        raise UsageError("give only one of --merge and --overwrite. Nothing was changed")
    path = _pool_path(folder) if folder else ""
    params = RestoreParams(snapshot=snapshot or "", folder=path, overwrites=overwrite, merges=merge)
    restic.check_installed()
    _set_variables(repository, password_file)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    report = procedure.restore_pool(ctx, node_client(ctx), params, with_users=not no_users, yes=yes)
    show(ctx, report, _format_report)
    if not report.is_finished:
        raise typer.Exit(LocalError.exit_code)


def _pool_path(typed: str) -> str:
    try:
        return check_path(escape_typed(typed.strip("/")))
    except ValueError as error:
        raise UsageError(f"{typed!r} cannot be a folder of the pool: {error}. Nothing was changed") from None


def _set_variables(repository: str | None, password_file: Path | None) -> None:
    """Put the repository and its password into the environment, from which every restic process takes them."""
    if repository:
        _set_only("RESTIC_REPOSITORY", repository, restic.REPOSITORY_VARIABLES)
    elif not any(map(os.environ.get, restic.REPOSITORY_VARIABLES)):
        raise UsageError("name the repository, or set RESTIC_REPOSITORY. Nothing was changed")
    if password_file:
        try:  # it is read once, since it may be a pipe
            password = decode_text(password_file.read_bytes()).strip()
        except OSError as error:
            raise UsageError(f"cannot read {password_file}: {error.strerror}. Nothing was changed") from None
    elif any(map(os.environ.get, restic.PASSWORD_VARIABLES)):
        return
    elif sys.stdin.isatty():
        password = ask_secret("The repository's password: ", "password")
    else:
        raise UsageError("give the repository's password with --password-file. Nothing was changed")
    if not password or "\0" in password:
        raise UsageError("the password is empty or not text. Nothing was changed")
    _set_only("RESTIC_PASSWORD", password, restic.PASSWORD_VARIABLES)


def _set_only(name: str, value: str, alternatives: tuple[str, ...]) -> None:
    for each in alternatives:
        os.environ.pop(each, None)
    os.environ[name] = value


def _format_given_up(ended: Restore) -> str:
    rest = ended.command_line + ("" if ended.overwrites else " --merge") + (" --no-users" if ended.access else "")
    return clean(
        "The restore was given up, and its files stay. Their settings, such as copies and quotas, may be missing. "
        f"To restore the rest later, run: {rest}"
    )


def _format_report(report: procedure.RestoreReport) -> str:
    files = report.files
    restored = f"{count(files.restored_count, 'file')}, {format_size(files.restored_bytes)}"
    lines = [f"Restored {restored}, from snapshot {report.snapshot}."]
    if files.present_count:
        lines.append(
            f"Skipped {count(files.present_count, 'file')} that the pool already had, with the same size and attributes."
        )
    if files.kept_count:
        lines.append(f"The pool has kept its own version of {count(files.kept_count, 'item')}.")
    lines += [*report.notes, *(report.access.lines() if report.access else ())]
    if report.remaining_steps:
        lines += ["", "What remains to do:", *(f"- {step}" for step in report.remaining_steps)]
    if not report.is_finished:
        lines.append(
            f"The restore is UNFINISHED: {count(files.failed_count, 'item')} could not be restored. Remove the cause and "
            "repeat the command, or accept the loss with `ralnode offsite restore --give-up`."
        )
    return "\n".join(map(clean, lines))
