"""Reads the passphrase for `ralnode backup` and `ralnode restore` from a file or a terminal. It is never taken from the
command line or the environment, where other users could see it.
"""

from __future__ import annotations

import getpass
import sys
from pathlib import Path
from typing import Final

from ralnode.api import LocalError, UsageError

_FILE_BYTES_MAX: Final = 4096


def read_passphrase(path: Path | None, *, ask: bool, twice: bool) -> str:
    """Read the passphrase from `path`, or prompt for it if `ask` is set; otherwise return an empty string. Raises
    UsageError if there is no terminal, or the passphrase is empty or repeated wrongly.
    """
    if path is not None:
        return _from_file(path)
    if not ask:
        return ""
    if not sys.stdin.isatty():
        raise UsageError("cannot ask for the passphrase without a terminal; put it in a file: --passphrase-file FILE")
    found = getpass.getpass("Passphrase: ", sys.stderr)
    if twice and getpass.getpass("Repeat passphrase: ", sys.stderr) != found:
        raise UsageError("the passphrases do not match. Nothing was done")
    if not found:
        raise UsageError("the passphrase is empty. Nothing was done")
    return found


def _from_file(path: Path) -> str:
    """Return the first line of a file. Raises LocalError if the file is unreadable, and UsageError if the line is
    empty.
    """
    try:
        with path.open("rb") as file:
            line = file.readline(_FILE_BYTES_MAX).decode().strip("\r\n")
    except (OSError, UnicodeDecodeError) as error:
        raise LocalError(f"cannot read the passphrase from {path}: {error}. Nothing was done") from error
    if not line:
        raise UsageError(f"the first line of {path} is empty; it should be the passphrase. Nothing was done")
    return line
