"""Prints a command's answer, as JSON with `--json` and otherwise through rich."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable
from typing import Any, TypeVar

import typer
from rich.console import RenderableType

from ralnode.cli.console import console
from ralnode.cli.context import global_options
from ralnode.control.protocol.jsonable import to_jsonable

T = TypeVar("T")


def show(ctx: typer.Context, answer: T, human: Callable[[T], RenderableType]) -> None:
    """Print `answer` as JSON with `--json`, and otherwise as `human` renders it."""
    if global_options(ctx).json:
        show_json(answer)
    else:
        console().print(human(answer))


def show_json(answer: Any) -> None:
    """Print `answer` as one line of JSON."""
    typer.echo(json.dumps(to_jsonable(answer), ensure_ascii=False).encode("utf-8", "backslashreplace").decode())


def can_show_progress() -> bool:
    """Tell whether standard error is a terminal, where somebody can see progress."""
    return sys.stderr.isatty()
