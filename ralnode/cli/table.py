"""Builds and lays out the tables of all commands.

rich takes a third of a millisecond for each row of a table. So `_Grid` pads the plain cells of a long table itself, with
the same result, and leaves to rich only the cells that must be wrapped or have mixed styles.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final

from rich.cells import cell_len
from rich.console import Console, ConsoleOptions, RenderableType, RenderResult
from rich.measure import Measurement
from rich.segment import Segment
from rich.table import Column, Row, Table
from rich.text import Text

from ralnode.cli.console import TextConsole
from ralnode.cli.text import clean_lines

_GAP: Final = "  "
_RICH_ROWS_MAX: Final = 50
"""The most rows that are left to rich altogether."""
_PADDED_MAX: Final = 60
"""If the output is no terminal, a cell may widen its column up to this width, or to twice the column's median."""


def grid(*columns: str, right: Collection[str] = ()) -> Table:
    """Return an empty table in the style of all commands. The columns named in `right` are aligned right."""
    table = _Grid(box=None, pad_edge=False, padding=(0, len(_GAP), 0, 0), header_style="dim")
    for column in columns:
        table.add_column(column, justify="right" if column in right else "left", overflow="fold")
    return table


class _Grid(Table):
    """A table in which a very long cell lengthens only its own line, if the output is no terminal."""

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        columns = [[each.header, *each.cells] for each in self.columns]
        if console.soft_wrap and all(isinstance(cell, (str, Text)) for cells in columns for cell in cells):
            lengths = [[_width(str(cell)) for cell in cells] for cells in columns]
            widths = list(map(_usual_width, lengths))
            if widths != list(map(max, lengths)):
                for row in zip(*columns, strict=True):
                    cells = zip(map(str, row), widths, self.columns, strict=True)
                    line = _GAP.join(_padded(text, width, each.justify) for text, width, each in cells)
                    yield Segment(clean_lines(line.rstrip()) + "\n")
                return
        if self.row_count > _RICH_ROWS_MAX and isinstance(console, TextConsole) and self._has_default_look():
            yield from self._render_long(console, options)
        else:
            yield from super().__rich_console__(console, options)

    def _without_rows(self) -> Table:
        """Return a new table from `grid` with the same headings and alignment."""
        headings = [str(each.header) for each in self.columns]
        return grid(*headings, right=[str(each.header) for each in self.columns if each.justify == "right"])

    def _has_default_look(self) -> bool:
        """Tell whether the table is as `grid` made it. A plugin may have given it a title, borders or styles."""
        default, row = self._without_rows(), Row()
        return vars(self) | {"columns": [each.copy() for each in self.columns], "rows": []} == vars(default) and all(
            each == row for each in self.rows
        )

    def _render_long(self, console: Console, options: ConsoleOptions) -> RenderResult:
        """Render the rows one by one. rich chooses the column widths from each column's widest cell."""
        columns = [_MeasuredColumn(each, console, options) for each in self.columns]
        sample = self._without_rows()
        sample.add_row(*(each.widest_cell() for each in columns))
        widths = sample._calculate_column_widths(console, options)
        inner = [width - len(_GAP) for width in widths[:-1]] + widths[-1:]
        if min(inner) < 1:  # the terminal is too narrow for some column
            yield from self._render(console, options, widths)
            return
        yield from self._without_rows()._render(console, options, widths)
        for index in range(self.row_count):
            cells = [column.render(index, width) for column, width in zip(columns, inner, strict=True)]
            yield from _joined(cells, inner)


class _MeasuredColumn:
    """The cells of one column of a long table, with their widths."""

    def __init__(self, column: Column, console: Console, options: ConsoleOptions) -> None:
        self._console = console
        self._justify = column.justify
        self._options = options.update(justify=column.justify, overflow=column.overflow, no_wrap=False, height=None)
        self._cells = list(column.cells)
        self._lines = list(map(_single_line, self._cells))
        self._widths = [
            Measurement.get(console, options, cell).maximum if line is None else _width(line)
            for cell, line in zip(self._cells, self._lines, strict=True)
        ]

    def widest_cell(self) -> RenderableType:
        return self._cells[self._widths.index(max(self._widths))]

    def render(self, index: int, width: int) -> list[list[Segment]]:
        """Return the lines of one cell, each padded to `width`."""
        cell, line = self._cells[index], self._lines[index]
        if line is None or self._widths[index] > width:
            return self._console.render_lines(cell, self._options.update_width(width))
        style = self._console.get_style(cell.style, default="") if isinstance(cell, Text) and cell.style else None
        return [[Segment(_padded(line, width, self._justify), style)]]


def _single_line(cell: RenderableType) -> str | None:
    """Return a cell's text if it is one printable line in one style, which needs only padding. Otherwise return None."""
    if isinstance(cell, Text) and not cell.spans and cell.justify is None:
        cell = cell.plain
    return cell if isinstance(cell, str) and cell.isprintable() and not cell.endswith(" ") else None


def _joined(cells: list[list[list[Segment]]], widths: list[int]) -> Iterator[Segment]:
    """Yield the lines of one row from the lines of its cells. Text without a style is joined, which prints faster."""
    for number in range(max(map(len, cells))):
        unstyled = ""
        for lines, width in zip(cells, widths, strict=True):
            for segment in lines[number] if number < len(lines) else [Segment(" " * width)]:
                if segment.style:
                    yield from (Segment(unstyled), segment)
                    unstyled = ""
                else:
                    unstyled += segment.text
            unstyled += _GAP
        yield Segment(unstyled.removesuffix(_GAP) + "\n")


def _width(text: str) -> int:
    """Return the number of terminal cells that a text takes."""
    return len(text) if text.isascii() and text.isprintable() else cell_len(text)


def _usual_width(lengths: list[int]) -> int:
    """Return the width of a column without its very long cells. The first length is the heading's."""
    body = sorted(lengths[1:]) or [0]
    limit = max(_PADDED_MAX, lengths[0], 2 * body[(len(body) - 1) // 2])
    return max(length for length in lengths if length <= limit)


def _padded(text: str, width: int, justify: str) -> str:
    room = " " * (width - _width(text))
    return room + text if justify == "right" else text + room
