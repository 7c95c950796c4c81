"""Checks `--exclude` patterns against the paths of a command line, so that none is ignored silently."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

import typer

from ralnode.api import UsageError
from ralnode.cli.text import clean, quoted
from ralnode.localfs.excludes import Excludes, check_syntax


def select_paths(patterns: Sequence[str], paths: Sequence[Path]) -> list[Path]:
    """Drop and report the paths whose own name is excluded, as in `add * --exclude '*.tmp'`, and return the others.
    Raise UsageError for a faulty pattern, or if no path is left.
    """
    check_patterns(patterns, paths)
    if not patterns or (len(paths) == 1 and os.path.isdir(paths[0])):  # noqa: PTH112 - pathlib raises without access
        return list(paths)
    names = Excludes.of([each for each in patterns if "/" not in each.removeprefix("**/").rstrip("/")])
    named = {Path(each) for each in patterns if each}
    selected = []
    for path in paths:
        verdict = names.match(os.fsencode(path.name), is_folder=os.path.isdir(path))  # noqa: PTH112
        if verdict or (verdict is None and len(path.parts) > 1 and path in named):
            typer.echo(clean(f"left out: {path} (excluded)"), err=True)
        else:
            selected.append(path)
    if not selected:
        raise UsageError("--exclude matches every path that you gave. Nothing was changed")
    return selected


def check_patterns(patterns: Sequence[str], folders: Sequence[Path]) -> None:
    """Raise UsageError for a pattern that would never match, since it is malformed or written as a shell path."""
    for pattern in patterns:
        body = pattern.removeprefix("!")
        meant = next(filter(None, (_anchored(body, folder) for folder in folders)), "")
        if not meant and body.startswith("./"):
            meant = body[1:] if len(folders) == 1 else body[2:]
        if meant:
            raise UsageError(
                f"--exclude {quoted(pattern)} would match nothing: patterns start inside the folder. "
                f"Write --exclude {quoted(pattern.removesuffix(body) + meant)}. Nothing was changed"
            )
    check_syntax(patterns)


def _anchored(pattern: str, folder: Path) -> str:
    """If `pattern` is a shell path to something inside `folder`, return the pattern that was meant, which is relative
    to the folder. Otherwise return an empty string.
    """
    first = pattern.lstrip("/").partition("/")[0]
    if first not in (".", "..") and os.path.lexists(folder / first):
        return ""
    for normalise in (os.path.abspath, os.path.realpath):
        path, top = Path(normalise(os.path.expanduser(pattern))), Path(normalise(folder))  # noqa: PTH111
        if top in path.parents and len(inside := path.relative_to(top).parts) < len(pattern.strip("/").split("/")):
            return "/" + "/".join(inside)
    return ""
