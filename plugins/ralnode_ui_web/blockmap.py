"""Which parts of one file each machine has, as areas of an SVG: the higher, the more of that part. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from ralnode.api.tree_answers import HolderLine
from ralnode_ui_web.words import percent

_FULL: Final = 9
"""The digit of a part that is there in full; a box of the map is as high."""


@dataclass(frozen=True, slots=True)
class MapRow:
    node: str
    cells: int
    copies: str
    """A path: copies, …"""
    there: str
    """… and all that this machine can send."""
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
