"""Reads a new password from the terminal or from standard input. It is never an argument, which `ps` would show."""

from __future__ import annotations

import getpass
import sys
from typing import Final

from ralnode.api import UsageError

_CHARS_MAX: Final = 4096


def read_password(purpose: str, *, from_stdin: bool) -> str:
    """Read one line of standard input, or else prompt twice for the "new password for `purpose`".

    Raise UsageError for an empty line, for two different answers, and if there is no terminal to prompt on.
    """
    if from_stdin:
        line = sys.stdin.readline(_CHARS_MAX).rstrip("\r\n").removeprefix("\ufeff")
        if not line:
            raise UsageError(
                "the first line of standard input is empty; it should be the password. Nothing was changed"
            )
        return line
    if not sys.stdin.isatty():
        raise UsageError("there is no terminal to ask for the password; use --password-stdin. Nothing was changed")
    password = getpass.getpass(f"New password for {purpose}: ", sys.stderr)
    if getpass.getpass("Repeat password: ", sys.stderr) != password:
        raise UsageError("the passwords do not match. Nothing was changed")
    return password
