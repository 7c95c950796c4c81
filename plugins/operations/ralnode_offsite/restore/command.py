"""The options and the output of `ralnode offsite restore`. procedure.py does the work."""

from __future__ import annotations

import os
import signal
import sys
from codecs import BOM_UTF8
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from ralnode.api import LocalError, UsageError
from ralnode.api.paths import check_path
from ralnode.cli.context import global_options, node_client
from ralnode.cli.output import show
from ralnode.cli.text import clean, count
from ralnode.core.typed_secrets import ask_secret
from ralnode.text.decoding import UndecodableError, decode_text
from ralnode.util.filenames import escape_typed
from ralnode.util.named_files import read_small
from ralnode.util.quantities import format_size
from ralnode_offsite import restic
from ralnode_offsite.restore import procedure
from ralnode_offsite.restore.messages import Restore
from ralnode_offsite.restore.request import Request
from ralnode_offsite.variables import PASSWORD_VARIABLES, REPOSITORY_VARIABLES, SetupFiles, is_set, load_variables


def restore(
    ctx: typer.Context,
    repository: Annotated[
        str | None, typer.Argument(metavar="[REPOSITORY]", help="The restic repository. Default: that of offsite.env.")
    ] = None,
    password_file: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Read the repository's password from this file.")
    ] = None,
    snapshot: Annotated[
        str | None, typer.Option(metavar="ID", help="Take the files from this snapshot, not the newest complete one.")
    ] = None,
    folder: Annotated[
        str | None, typer.Option(metavar="PATH", help="Restore only this folder or file, and no users or access keys.")
    ] = None,
    merge: Annotated[bool, typer.Option("--merge", help="Keep the pool's files, and add the missing ones.")] = False,
    overwrite: Annotated[
        bool, typer.Option("--overwrite", help="Also replace the files, settings and users that differ.")
    ] = False,
    no_users: Annotated[
        bool, typer.Option("--no-users", help="Restore no users, access keys or notifications.")
    ] = False,
    untagged: Annotated[
        bool,
        typer.Option("--untagged", help="Treat the snapshots that name no pool as a lost pool, and restore it."),
    ] = False,
    give_up: Annotated[
        bool, typer.Option("--give-up", help="End an unfinished restore, so that off-site copies are made again.")
    ] = False,
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Do not ask.")] = False,
) -> None:
    """Bring files, settings and users back from the off-site copy.

    Needs restic and fuse3, but no spare disk. It asks for the password unless a file or restic's variables give
    it. Repeat the command to resume after an interruption; no off-site copy is made until it has finished. It deletes
    no file.

    \b
    Examples:
      ralnode offsite restore sftp:backup@example.org:pool
      ralnode offsite restore /mnt/usb/pool --snapshot 4f2a91c0 --folder photos --merge
    """
    if global_options(ctx).node:
        raise UsageError("this works with the node on this machine only: leave --node out. Nothing was changed")
    if "" in (repository, snapshot, folder):
        raise UsageError("the repository, --snapshot and --folder cannot be empty. Nothing was changed")
    if give_up and (
        any((snapshot, folder, merge, overwrite, no_users, untagged)) or (password_file and not repository)
    ):
        raise UsageError("--give-up takes only a repository with its --password-file, and --yes. Nothing was changed")
    if merge and overwrite:
        raise UsageError("give only one of --merge and --overwrite. Nothing was changed")
    path = _pool_path(folder) if folder else ""
    files = SetupFiles.beside(global_options(ctx).config)
    is_from_file = not (repository or give_up or is_set(REPOSITORY_VARIABLES))
    if repository or not give_up:
        restic.check_installed()
        _set_variables(repository, password_file, files)
        repository = os.environ.get("RESTIC_REPOSITORY", repository)
    request = Request(
        repository or "", password_file, snapshot or "", path, merge, overwrite, no_users, untagged, is_from_file
    )
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if give_up:
        ended = procedure.give_up(node_client(ctx), with_settings=bool(repository), yes=yes)
        show(ctx, ended, partial(_format_given_up, request))
        return
    report = procedure.restore_pool(ctx, node_client(ctx), request, files, yes=yes)
    show(ctx, report, partial(_format_report, request))
    if not report.is_finished:
        raise typer.Exit(LocalError.exit_code)


def _pool_path(typed: str) -> str:
    try:
        return check_path(escape_typed(typed.strip("/")))
    except ValueError as error:
        raise UsageError(f"{typed!r} cannot be a folder of the pool: {error}. Nothing was changed") from None


def _decode_password(content: bytes) -> str:
    """Return a password file's text. A repository's password may also be random bytes that only begin like UTF-16."""
    try:
        return decode_text(content).strip()
    except UndecodableError:
        return decode_text(BOM_UTF8 + content).strip()


def _set_variables(repository: str | None, password_file: Path | None, files: SetupFiles) -> None:
    """Put the repository and its password into the environment, from which every restic process takes them."""
    if repository:
        _set_only("RESTIC_REPOSITORY", repository, REPOSITORY_VARIABLES)
    load_variables(files)
    if not is_set(REPOSITORY_VARIABLES):
        raise UsageError("name the repository, or set RESTIC_REPOSITORY. Nothing was changed")
    if password_file:
        try:  # it is read once, since it may be a pipe
            password = _decode_password(read_small(password_file))
        except OSError as error:
            raise UsageError(f"cannot read {password_file}: {error.strerror}. Nothing was changed") from None
    elif is_set(PASSWORD_VARIABLES):
        return
    elif sys.stdin.isatty():
        password = ask_secret("The repository's password: ", "password")
    else:
        raise UsageError("give the repository's password with --password-file. Nothing was changed")
    if not password or "\0" in password:
        raise UsageError("the password is empty or not text. Nothing was changed")
    _set_only("RESTIC_PASSWORD", password, PASSWORD_VARIABLES)


def _set_only(name: str, value: str, alternatives: tuple[str, ...]) -> None:
    for each in alternatives:
        os.environ.pop(each, None)
    os.environ[name] = value


def _format_given_up(request: Request, ended: Restore) -> str:
    rest = replace(
        request,
        snapshot=ended.snapshot,
        folder=ended.folder,
        merge=not ended.overwrites,
        overwrite=ended.overwrites,
        no_users=bool(ended.access),
        untagged=ended.untagged,
    )
    caveat = "" if request.repository else " Their settings, such as copies and quotas, may be missing."
    return clean(
        f"The restore was given up, and its files stay.{caveat} To restore the rest later, run: {rest.command_line}"
    )


def _format_report(request: Request, report: procedure.RestoreReport) -> str:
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
    if report.readers:
        lines.append(report.readers)
    if report.remaining_steps:
        lines += ["", "What remains to do:", *(f"- {step}" for step in report.remaining_steps)]
    if not report.is_finished:
        lines.append(
            f"The restore is UNFINISHED: {count(files.failed_count, 'item')} could not be restored, so copies, "
            "quotas and `sync` may not be applied yet. Remove the cause and repeat the command, or accept the loss and "
            f"apply them: {request.without_choices().command_line} --give-up"
        )
    if report.newer_snapshots:
        lines += [
            "" if report.is_finished else "Finish or give up this restore before you take a newer snapshot:",
            *report.newer_snapshots,
        ]
    return "\n".join(map(clean, lines))
