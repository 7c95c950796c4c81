"""Prints a command's answer, as JSON with `--json` and otherwise through rich.

Importing rich takes a fifth of a short command's time, so JSON, and plain text for a pipe, are printed without it.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any

import typer

from ralnode.cli.context import global_options
from ralnode.cli.legacy_locale import is_output_utf8
from ralnode.cli.text import clean, clean_lines
from ralnode.protocol.jsonable import to_jsonable

if TYPE_CHECKING:
    from rich.console import RenderableType


def show[T](ctx: typer.Context, answer: T, human: Callable[[T], RenderableType]) -> None:
    """Print `answer` as JSON with `--json`, and otherwise as `human` renders it."""
    if global_options(ctx).json:
        show_json(answer)
    else:
        show_text(human(answer))


def show_text(text: RenderableType) -> None:
    """Print something for people. A string is plain text, which is wrapped only on a terminal."""
    if isinstance(text, str) and not sys.stdout.isatty():
        sys.stdout.write(clean_lines(text) + "\n")
        sys.stdout.flush()
    else:
        from ralnode.cli.console import print_keeping_words_whole

        print_keeping_words_whole(text)


def show_json(answer: Any) -> None:
    """Print `answer` as one line of JSON."""
    text = json.dumps(to_jsonable(answer), ensure_ascii=not is_output_utf8())
    typer.echo(text.encode("utf-8", "backslashreplace").decode())


def show_notes(lines: Iterable[str]) -> None:
    """Print lines on standard error, with their control characters escaped."""
    for line in lines:
        typer.echo(clean(line), err=True)


def can_show_progress() -> bool:
    """Tell whether standard error is a terminal, where somebody can see progress."""
    return sys.stderr.isatty()
