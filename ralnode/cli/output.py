"""Prints a command's answer, as JSON with `--json` and otherwise through rich, and builds the tables of all
commands.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Collection
from typing import Any, Final, TypeVar

import typer
from rich.cells import cell_len
from rich.console import Console, ConsoleOptions, RenderableType, RenderResult
from rich.table import Table
from rich.text import Text

from ralnode.cli.context import global_options
from ralnode.cli.text import clean
from ralnode.control.protocol.jsonable import to_jsonable

T = TypeVar("T")

PIPED_COLUMNS: Final = 2000
"""The console's width if the output is no terminal. It exceeds any line, so that nothing is wrapped."""
_PADDED_MAX: Final = 60
"""If the output is no terminal, a cell may widen its column up to this width, or to twice the column's median."""


class TextConsole(Console):
    """The console of all commands. It prints a string as it is: no markup, emoji codes or control characters."""

    def render_str(self, text: str, **options: Any) -> Text:
        literal = {**options, "markup": False, "emoji": False, "highlight": False}
        return super().render_str("\n".join(map(clean, text.split("\n"))), **literal)


class _Grid(Table):
    """A table in which a very long cell lengthens only its own line, if the output is no terminal."""

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        columns = [[each.header, *each.cells] for each in self.columns]
        if console.soft_wrap and all(isinstance(cell, (str, Text)) for cells in columns for cell in cells):
            lengths = [[cell_len(str(cell)) for cell in cells] for cells in columns]
            widths = list(map(_usual_width, lengths))
            if widths != list(map(max, lengths)):
                for row in zip(*columns, strict=True):
                    cells = zip(map(str, row), widths, self.columns, strict=True)
                    yield "  ".join(_padded(text, width, each.justify) for text, width, each in cells).rstrip()
                return
        yield from super().__rich_console__(console, options)


def _usual_width(lengths: list[int]) -> int:
    """Return the width of a column without its very long cells. The first length is the heading's."""
    body = sorted(lengths[1:]) or [0]
    limit = max(_PADDED_MAX, lengths[0], 2 * body[(len(body) - 1) // 2])
    return max(length for length in lengths if length <= limit)


def _padded(text: str, width: int, justify: str) -> str:
    room = " " * (width - cell_len(text))
    return room + text if justify == "right" else text + room


def show(ctx: typer.Context, answer: T, human: Callable[[T], RenderableType]) -> None:
    """Print `answer` as JSON with `--json`, and otherwise as `human` renders it."""
    if global_options(ctx).json:
        show_json(answer)
    else:
        console().print(human(answer))


def show_json(answer: Any) -> None:
    """Print `answer` as one line of JSON."""
    typer.echo(json.dumps(to_jsonable(answer), ensure_ascii=False).encode("utf-8", "backslashreplace").decode())


def console() -> Console:
    """Return a console for standard output. It wraps lines only on a terminal."""
    is_terminal = sys.stdout.isatty()
    return TextConsole(soft_wrap=not is_terminal, width=None if is_terminal else PIPED_COLUMNS)


def grid(*columns: str, right: Collection[str] = ()) -> Table:
    """Return an empty table in the style of all commands. The columns named in `right` are aligned right."""
    table = _Grid(box=None, pad_edge=False, padding=(0, 2, 0, 0), header_style="dim")
    for column in columns:
        table.add_column(column, justify="right" if column in right else "left", overflow="fold")
    return table


def can_show_progress() -> bool:
    """Tell whether standard error is a terminal, where somebody can see progress."""
    return sys.stderr.isatty()


def plain(text: str, style: str = "") -> Text:
    """Return untrusted text, such as a file's name, for printing without markup or control characters."""
    return Text(clean(text), style=style)
