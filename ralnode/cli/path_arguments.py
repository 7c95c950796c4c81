"""Provides the parsers for local paths on the command line, which commands give to typer as `parser=`. They expand `~`
and refuse empty or mistyped paths, as the configuration does.
"""

from __future__ import annotations

import os
from pathlib import Path

import typer


def file_path(text: str | Path) -> Path:
    """Parse a path for typer. Refuse an empty one, which an unset shell variable leaves and which would mean the
    working directory.

    Only `~/` is expanded, which shells leave alone in `--output=~/x`. Other names with a tilde, such as `~$plan.docx`,
    are common and stay as they are.
    """
    if not text:
        raise typer.BadParameter("the path is empty; write . for the current folder")
    return Path(text).expanduser() if str(text).startswith("~/") and not os.path.lexists("~") else Path(text)


def local_path(text: str) -> Path:
    """Parse the path of a node's folder for typer. `~Pictures` is a typo unless such a user or folder exists."""
    try:
        return file_path(text).expanduser()
    except RuntimeError:
        if os.path.lexists(text):
            return Path(text).absolute()
        raise typer.BadParameter(f"{text!r} is nobody's home; write {'~/' + text[1:]!r} or the whole path") from None
