"""The block map on a file's page, which shows the parts of the file that each machine holds.

The node describes each holder with strings of digits, one digit for each part of the file, from 0 (none of it) to 9
(all of it). `rows` turns these into SVG areas for `files.py`: the higher the area, the more of that part the machine
has.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from ralnode.api.tree_answers import HolderLine
from ralnode_ui_web.text_format import percent

_FULL: Final = 9
"""The digit of a complete part, which is also the height of a row in SVG units."""


@dataclass(frozen=True, slots=True)
class MapRow:
    """One machine's row of the map. `cells` is the number of parts, and `text` describes the row in words."""

    node: str
    cells: int
    copies: str
    """The SVG path of the parts that the machine holds as replicas."""
    there: str
    """The SVG path of all parts that the machine can send, whether they are replicas or not."""
    text: str


def rows(holders: Iterable[HolderLine]) -> tuple[MapRow, ...]:
    """Make a row for each machine that has part of the file."""
    return tuple(_row(each.name, each.copies, each.there) for each in holders if each.there.strip("0"))


def _row(name: str, copies: str, there: str) -> MapRow:
    parts = [percent(sum(map(int, digits)), _FULL * len(there)) for digits in (copies, there)]
    text = f"{name} has copies of about {parts[0]} % of it, and can send {parts[1]} %"
    return MapRow(name, len(there), _area(copies), _area(there), text)


def _area(digits: str) -> str:
    return f"M0 {_FULL}{''.join(f'V{_FULL - int(digit)}h1' for digit in digits)}V{_FULL}z"
