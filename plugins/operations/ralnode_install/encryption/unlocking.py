"""Unlocks encrypted folders for `install`, `disk add` and `disk unlock`, with the key file or a key that the owner gives."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import typer

from ralnode.api import LocalError, RalnodeError
from ralnode.cli.text import clean
from ralnode.identity import fscrypt
from ralnode.internal.system.disk_key import DiskKey, find_key_fault, read_key_file
from ralnode.internal.system.layout import Layout
from ralnode_install.encryption import key_file, prompts

AskForKey = Callable[[Path], DiskKey | None]
"""A function that gets the key of a folder from the owner, or returns None if there is no answer."""


def unlock_before_planning(
    layout: Layout, folders: list[Path], wanted_file: Path | None, *, may_ask: bool, dry_run: bool
) -> None:
    """Unlock those of the folders whose key can be had, so that a command can see their nodes.

    A folder stays locked if the key file does not open it and nobody types its key. The command then refuses it.
    """
    locked = [folder for folder in folders if fscrypt.is_locked(folder)]
    ask = prompts.ask_for_key_of if may_ask and not dry_run and prompts.has_terminal() else None
    unlock(layout, folders if wanted_file else locked, wanted_file, ask, may_save=not dry_run)


def unlock(
    layout: Layout, folders: list[Path], wanted_file: Path | None, ask: AskForKey | None, *, may_save: bool = True
) -> list[Path]:
    """Unlock the encrypted ones among the folders, and save their key if this machine has no key file.

    `ask` is called for each key that the key file does not have, even if that folder is unlocked. Return the folders
    whose key could not be had.
    """
    encrypted = [folder for folder in dict.fromkeys(folders) if fscrypt.key_identifier_of(folder)]
    if not encrypted:
        return []
    place = key_file.choose_place(layout, wanted_file)
    if wanted_file:
        key_file.check_place(layout, place, encrypted)
    known_keys: list[DiskKey] = []
    with suppress(RalnodeError):  # `describe_key_faults` reports a damaged key file
        known_keys += filter(None, [read_key_file(place)])
    without_key = []
    for folder in encrypted:
        key = next((each for each in known_keys if each.opens(folder)), None)
        if key is None and ask is not None:
            key = ask(folder)
        if key is None:
            without_key.append(folder)
            continue
        known_keys.append(key)
        add_key(folder, key)
        # If the stick is not mounted, saving would put the key on the system disk.
        if may_save and (wanted_file or not key_file.is_elsewhere_and_missing(layout)):
            _save_if_missing(layout, place, key, encrypted)
    return without_key


def add_key(folder: Path, key: DiskKey) -> None:
    """Give the key to the folder's file system. Raises LocalError."""
    try:
        fscrypt.add_key(folder, key.kernel_key)
    except OSError as error:
        raise LocalError(f"the kernel does not accept the key for {folder}: {error.strerror}") from error


def _save_if_missing(layout: Layout, place: Path, key: DiskKey, folders: list[Path]) -> None:
    if key_file.is_saved(layout, place):
        return
    if place.exists() and read_key_file(place) != key:
        message = f"the key was not saved, because {place} holds another key"
    elif obstacle := key_file.find_obstacle(layout, place, folders):
        message = f"the key was not saved: {obstacle}"
    else:
        key_file.save(layout, place, key)
        message = f"this machine now keeps its disk key in {place}"
    typer.echo(clean(message), err=True)


def describe_key_faults(layout: Layout) -> list[str]:
    """Return a note for each unlocked folder of the service that the key file would not unlock at the next boot."""
    unlocked = [folder for folder in key_file.encrypted_service_folders(layout) if not fscrypt.is_locked(folder)]
    faults = [find_key_fault(layout, folder) for folder in unlocked]
    return list(dict.fromkeys(fault.describe() for fault in faults if fault))
