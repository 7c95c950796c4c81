"""Local paths on the command line, checked as those in the configuration are."""

from __future__ import annotations

from pathlib import Path

import typer


def local_path(text: str) -> Path:
    """Parse a path for typer. An empty one, as an unset shell variable leaves, would mean the working directory."""
    if not text:
        raise typer.BadParameter("it is empty; write . for the current folder")
    try:
        return Path(text).expanduser()
    except RuntimeError:
        raise typer.BadParameter(f"{text!r} is nobody's home; write {'~/' + text[1:]!r} or the whole path") from None
