"""A long table is printed exactly as rich would print it, without rich's work for each cell."""

import io

import pytest
from rich.table import Table
from rich.text import Text

from ralnode.cli import table
from ralnode.cli.console import PIPED_COLUMNS, TextConsole

NAMES = [
    "a", "", "写真 1.jpg", "cafe\u0301", "👩\u200d👩\u200d👧 ❤\ufe0f", "[red]x[/] :smile:", " ends ", "tab\tand\x1b[2J", "two\nlines",
    "a name of several words that is wrapped", "長" * 25, Text("dim", "dim"), Text.assemble(("two", "bold"), " styles"),
]  # fmt: skip


def filled(names):
    rows = table.grid("NAME", "SIZE", "HEALTH", right=("SIZE",))
    for at, name in enumerate(names):
        rows.add_row(name, ["3 B", "", Text("1.2 MB", "green"), "4 "][at % 4], Text("damaged" * (at % 2), "red"))
    return rows


def printed(rows, columns):
    """Return the output with its colour codes. Without `columns`, the output is a pipe."""
    console = TextConsole(
        file=io.StringIO(), width=columns or PIPED_COLUMNS, soft_wrap=not columns, force_terminal=bool(columns),
        color_system="standard" if columns else None,
    )  # fmt: skip
    console.print(rows)
    return console.file.getvalue()


@pytest.mark.parametrize("columns", [None, 200, 40, 18, 7])
@pytest.mark.parametrize("look", ["default", "title", "row style", "column style"])
def test_a_long_table_has_the_text_and_colours_of_richs_own(monkeypatch, columns, look):
    monkeypatch.setattr(table, "_RICH_ROWS_MAX", 1)
    rows = filled(NAMES)
    rows.title = "title" if look == "title" else None
    rows.rows[0].style = "blue" if look == "row style" else None
    rows.columns[0].style = "blue" if look == "column style" else ""
    ours = printed(rows, columns)
    monkeypatch.setattr(table._Grid, "__rich_console__", Table.__rich_console__)
    assert ours == printed(rows, columns)


@pytest.mark.parametrize("columns", [None, 80])
def test_rich_lays_out_no_plain_cell_of_a_long_table(monkeypatch, columns):
    rendered, render_lines = [], TextConsole.render_lines

    def counted(console, cell, *arguments, **options):
        rendered.append(cell)
        return render_lines(console, cell, *arguments, **options)

    monkeypatch.setattr(TextConsole, "render_lines", counted)
    rows = table.grid("NAME", "HEALTH")
    for number in range(500):
        rows.add_row(f"写真 {number}", Text("damaged", "red"))
    assert printed(rows, columns).count("damaged") == 500
    assert len(rendered) < 10


def test_a_very_long_name_in_a_pipe_lengthens_only_its_own_line_and_stays_text():
    lines = printed(filled(["[b]\x1b", "写真", "x" * 100]), None).splitlines()
    assert lines[1:] == ["[b]\\x1b      3 B", "写真          damaged", "x" * 100 + "  1.2 MB"]
