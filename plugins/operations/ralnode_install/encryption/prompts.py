"""Shows a new disk key to the owner, and asks for keys. All of this happens on a terminal, and never in a log."""

from __future__ import annotations

import secrets
import sys
from pathlib import Path

import typer

from ralnode.api import UsageError
from ralnode.cli.text import clean
from ralnode.internal.system.disk_key import SECRET_BYTES, DiskKey


def has_terminal() -> bool:
    return sys.stdin.isatty() and sys.stderr.isatty()


def choose_key(*, yes: bool) -> DiskKey:
    """Return the key for a machine that has none: one from the owner's paper, or a new one.

    The owner must type a new key back, unless `yes` is set. Raises UsageError without a terminal.
    """
    new_key = DiskKey(secrets.token_bytes(SECRET_BYTES))
    if yes:
        return new_key
    if not has_terminal():
        raise UsageError(
            "the disk key must be written down before any data is stored. Nothing was changed. Repeat this command in "
            "a terminal. In a script, add --yes, and afterwards run: sudo ralnode disk key"
        )
    _say("This machine needs a key for its disks. With the key of another machine, one paper serves for both.")
    if existing := _ask("Type an existing key, or press Enter for a new one"):
        return existing
    _say(f"\n    {new_key.encode()}\n")
    _say("Write this key on paper, and keep the paper away from the disks.")
    _say("If this machine's system disk fails, nobody can read its other disks without that paper.")
    while _ask("Type the key from your paper") != new_key:
        _say("Type the key that is shown above, or press Ctrl-C to change nothing.")
    return new_key


def ask_for_key_of(folder: Path) -> DiskKey | None:
    """Ask until the owner types the key of an encrypted folder. Return None if the owner gives up."""
    while key := _ask(clean(f"Type the disk key of {folder}, or press Enter to skip it")):
        if key.opens(folder):
            return key
        _say("That key has no typo, but it belongs to another disk.")
    return None


def _ask(question: str) -> DiskKey | None:
    """Ask until the answer is a key without a typo. Return None for an empty answer."""
    while answer := typer.prompt(question, default="", show_default=False, err=True).strip():
        try:
            return DiskKey.decode(answer)
        except UsageError as error:
            _say(f"Try again: {error}.")
    return None


def _say(line: str) -> None:
    typer.echo(line, err=True)
