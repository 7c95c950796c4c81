"""Builds and lays out the tables of all commands."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from rich.cells import cell_len
from rich.console import Console, ConsoleOptions, RenderResult
from rich.table import Table
from rich.text import Text

_PADDED_MAX: Final = 60
"""If the output is no terminal, a cell may widen its column up to this width, or to twice the column's median."""


def grid(*columns: str, right: Collection[str] = ()) -> Table:
    """Return an empty table in the style of all commands. The columns named in `right` are aligned right."""
    table = _Grid(box=None, pad_edge=False, padding=(0, 2, 0, 0), header_style="dim")
    for column in columns:
        table.add_column(column, justify="right" if column in right else "left", overflow="fold")
    return table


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
