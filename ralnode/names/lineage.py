"""Finds the other rows that hold the same file, which a removal has to take along. Changes nothing."""

from __future__ import annotations

from collections.abc import Sequence

from ralnode.names.rows import (
    NEVER,
    Id,
    Row,
    folders_above,
    split,
)
from ralnode.names.table import Table


def twins_of(table: Table, row: Row) -> list[Row]:
    """Return all live rows of its path with the same content: nodes have written the same."""
    return [
        each for each in table.live_at(row.path) if (each.sameness, each.is_beside) == (row.sameness, row.is_beside)
    ]


def rows_before_moves(table: Table, rows: Sequence[Row]) -> list[Row]:
    """Return the rows that these had before they were moved: there the old name has ended and the new one begun in one change."""
    found: dict[Id, Row] = {row.id: row for row in rows}
    waiting = [row for row in rows if row.content.root]
    while waiting:
        row = waiting.pop()
        for former in table.rows(
            "r.root = :root AND r.root != x'' AND r.ended = :born", root=row.content.root, born=row.born
        ):
            if former.id not in found:
                found[former.id] = former
                waiting.append(former)
    return list(found.values())[len(rows) :]


def expanded_folders(table: Table, path: str, births: set[int]) -> list[Row]:
    """Return the folders above a path that came by their CID, from when they became rows: its content is in them, too."""
    above = map(split, folders_above(path))
    where = "r.parent = :parent AND r.name = :name AND r.kind = 4 AND r.ended < :never"
    rows = (row for parent, name in above for row in table.rows(where, parent=parent, name=name, never=NEVER))
    return [row for row in rows if row.ended in births]
