"""The commands `ralnode disk key` and `disk unlock`, and the options for encryption that other commands share.

Neither command needs a running node, and `unlock` also works on a system where the service is not installed.
"""

from __future__ import annotations

import os
import shlex
import sys
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path
from typing import Annotated

import typer
from rich.text import Text

from ralnode.api import ConfigError, NotFoundError, RefusedError
from ralnode.cli.context import global_options
from ralnode.cli.option_checks import refuse_given
from ralnode.cli.output import show, show_json
from ralnode.cli.path_arguments import file_path
from ralnode.cli.text import clean
from ralnode.identity import fscrypt
from ralnode.internal.system import units
from ralnode.internal.system.disk_key import TEXT_BYTES_MAX, DiskKey, read_key_file
from ralnode.internal.system.layout import Layout
from ralnode.text.decoding import decode_text
from ralnode.util.phrases import join_words
from ralnode_install.disks import MAIN
from ralnode_install.encryption import key_file, prompts, unlocking
from ralnode_install.joining import typed_words

KeyFile = Annotated[
    Path | None,
    typer.Option(
        "--key-file",
        metavar="FILE",
        parser=file_path,
        help="Keep the disk key in this file, such as one on a USB stick. If the file exists, its key is used.",
        show_default="/var/lib/ralnode.key",
    ),
]


@dataclass(frozen=True, slots=True)
class ShownKey:
    """The output of `disk key --json`."""

    key: str
    key_file: str
    notes: list[str]


@dataclass(frozen=True, slots=True)
class Unlocked:
    """The output of `disk unlock --json`."""

    folders: list[str]
    started_units: list[str]
    notes: list[str]


def show_key(ctx: typer.Context) -> None:
    """Show this machine's disk key.

    Write it on paper. With the paper, you can read these disks on any other system.

    \b
    Examples:
      sudo ralnode disk key
    """
    _check_caller(ctx)
    layout = Layout()
    file = layout.disk_key.resolve()
    try:
        key = read_key_file(file)
    except ConfigError as error:
        raise ConfigError(f"{error}. For the remedy, run: sudo ralnode doctor") from None
    if key is None:
        raise NotFoundError(
            f"there is no key file {file}. If it is on a stick, mount that. If it is lost, enter the key from your paper: "
            "sudo ralnode disk unlock"
        )
    shown = ShownKey(key.encode(), str(file), unlocking.describe_key_faults(layout))
    if global_options(ctx).json:
        show_json(shown)
        return
    typer.echo(shown.key)
    for note in shown.notes:
        typer.echo(f"! {clean(note)}", err=True)


def unlock(
    ctx: typer.Context,
    folder: Annotated[
        Path | None,
        typer.Argument(
            metavar="[FOLDER]",
            parser=file_path,
            help="An encrypted folder, where its disk is mounted, or the disk's name.",
            show_default="all disks of the service",
        ),
    ] = None,
    wanted_file: KeyFile = None,
) -> None:
    """Unlock encrypted disks whose key file is lost.

    Asks for the disk key, saves it if this machine has no key file, and starts the disks' nodes. Without a terminal, it
    reads the key from standard input.

    \b
    Examples:
      sudo ralnode disk unlock
      sudo ./ralnode disk unlock /mnt/disk1
    """
    _check_caller(ctx)
    layout = Layout()
    unit_folders = key_file.service_folders(layout)
    folders = _find_encrypted(layout, folder)
    locked_units = [unit for unit, each in unit_folders.items() if fscrypt.is_locked(each)]
    ask = prompts.ask_for_key_of if sys.stdin.isatty() else partial(_piped_key_of, cache(_read_piped_key))
    without_key = unlocking.unlock(layout, folders, wanted_file, ask)
    unlocking.unlock(layout, list(unit_folders.values()), None, None)  # the saved key may open further disks
    started = _start_units(layout, [unit for unit in locked_units if not fscrypt.is_locked(unit_folders[unit])])
    if without_key:
        others = " The other disks are unlocked." if len(without_key) < len(folders) else ""
        raise RefusedError(
            f"the key of {join_words(list(map(str, without_key)))} was not given.{others} Repeat this command in a "
            "terminal, or give the key on standard input. If it is lost, see: ralnode manual encryption#if-the-key-is-lost"
        )
    notes = unlocking.describe_key_faults(layout)
    notes += [fscrypt.describe_lock(each) for each in unit_folders.values() if fscrypt.is_locked(each)]
    show(ctx, Unlocked(list(map(str, folders)), started, notes), _format)


def _check_caller(ctx: typer.Context) -> None:
    refuse_given(ctx, "--node", "--socket", "--config", because="a disk key never leaves its machine")
    if os.geteuid() != 0:
        raise RefusedError(f"this needs root. Nothing was changed. Run: sudo {shlex.join(typed_words())}")


def _find_encrypted(layout: Layout, named: Path | None) -> list[Path]:
    """List the folders to unlock: the named folder or its subfolder `ralnode`, or else the service's encrypted folders."""
    if named is None:
        found = key_file.encrypted_service_folders(layout)
        if not found:
            raise NotFoundError(
                "no mounted disk of the service is encrypted. Nothing was changed. Mount the disk, or name its folder: "
                "sudo ralnode disk unlock FOLDER"
            )
        return found
    by_disk_name = key_file.service_folders(layout).get(f"{MAIN}@{named}")
    place = by_disk_name or named.resolve()
    for candidate in (place, place / MAIN):
        if fscrypt.key_identifier_of(candidate):
            return [candidate]
    raise NotFoundError(f"neither {place} nor {place / MAIN} is encrypted. Nothing was changed. Is the disk mounted?")


def _read_piped_key() -> DiskKey | None:
    """Return the key from standard input, or None if that is empty. Raises UsageError for a typo."""
    text = decode_text(sys.stdin.buffer.read(TEXT_BYTES_MAX))
    return DiskKey.decode(text) if text.strip() else None


def _piped_key_of(read_key: Callable[[], DiskKey | None], folder: Path) -> DiskKey | None:
    """Return the key from standard input if it opens the folder."""
    key = read_key()
    if key is not None and not key.opens(folder):
        typer.echo(clean(f"The given key has no typo, but it is not the key of {folder}."), err=True)
        return None
    return key


def _start_units(layout: Layout, candidates: list[str]) -> list[str]:
    """Start those of the units that would have started at boot, and return them."""
    if not layout.is_running_system:
        return []
    enabled = [unit for unit in candidates if units.show(unit, "UnitFileState") == "enabled"]
    for unit in enabled:
        units.restart(unit)
    return enabled


def _format(answer: Unlocked) -> Text:
    lines = [Text(f"{clean(folder)} is unlocked") for folder in answer.folders]
    lines += [Text(f"started {clean(unit)}") for unit in answer.started_units]
    lines += [Text(f"! {clean(note)}", "yellow") for note in answer.notes]
    return Text("\n").join(lines)
