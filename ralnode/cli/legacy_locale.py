"""Lets commands work under a locale whose encoding is not UTF-8, such as Latin-1. The pool's names are UTF-8 even then."""

from __future__ import annotations

import io
import os
import sys


def is_output_utf8() -> bool:
    """Tell whether standard output can take any name."""
    return (getattr(sys.stdout, "encoding", None) or "utf-8").lower() in ("utf-8", "utf8")


def escape_missing_letters() -> None:
    """Have standard output print an escape for each letter that its encoding lacks, as standard error does."""
    if isinstance(sys.stdout, io.TextIOWrapper) and not is_output_utf8():
        sys.stdout.reconfigure(errors="backslashreplace")


def decode_as_utf8(typed: str) -> str:
    """Read an argument as UTF-8 if its bytes are valid UTF-8. That is the case for a name that `ls` or `get` has written.

    Any other argument keeps the meaning that the locale gives it.
    """
    try:
        return os.fsencode(typed).decode()
    except UnicodeError:
        return typed
