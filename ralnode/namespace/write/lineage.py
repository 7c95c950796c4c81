"""Finds the other rows that hold the same file, which `WriteBatch` must remove together with it.

These are concurrent duplicates (*twins*) and, for an erase, also the file's rows from before a move and the imported
folders that contained it. An erase collects them in the temporary table `chosen`. No row is changed here.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from ralnode.namespace.model.rows import (
    NEVER,
    Row,
    folders_above,
    split,
)
from ralnode.namespace.model.table import Table

CHOSEN: Final = "(r.writer, r.number) IN (SELECT writer, number FROM chosen)"
"""Selects the `rows r` that are listed in `chosen`."""
_CHOOSE: Final = "INSERT OR IGNORE INTO chosen SELECT r.writer, r.number, r.root, r.born"


def twins_of(table: Table, row: Row) -> list[Row]:
    """Return the live rows that are shown as one file with this row, including itself. Several exist if nodes wrote
    equal content concurrently.
    """
    return [each for each in table.live_at(row.path) if each.twin_key == row.twin_key]


def choose(table: Table, rows: Sequence[Row], where: str, values: Mapping[str, Any]) -> bool:
    """Reset `chosen` to these rows and those that meet a condition. Tell whether there are any."""
    table.db.execute("DELETE FROM chosen")
    _add(table, rows)
    return bool(table.db.execute(f"{_CHOOSE}, 0 FROM rows r WHERE {where}", values).rowcount or rows)


def choose_expanded_folders(table: Table, path: str) -> None:
    """Add the imported folders above a path that were expanded into chosen rows, since their DAGs contain the
    file too.
    """
    above = map(split, folders_above(path))
    where = f"r.parent = :parent AND r.name = :name AND r.kind = 4 AND r.ended < {NEVER} AND r.ended IN (SELECT born FROM chosen)"
    _add(table, [row for parent, name in above for row in table.rows(where, parent=parent, name=name)])


def choose_rows_before_moves(table: Table) -> None:
    """Add the rows that the chosen files had before each move. In a move, the old row ends when the new one with the
    same root is born.
    """
    latest = "FROM chosen WHERE step = :step AND root != x''"
    is_before = f"r.root != x'' AND +r.ended < {NEVER} AND (+r.root, +r.ended) IN (SELECT root, born {latest})"
    by_key = "CROSS JOIN rows r ON r.writer = o.writer AND r.number = o.number"
    # The rows of a common content are found by their end, or among those that have changed; see common_contents.py.
    candidates = (
        f"(SELECT DISTINCT root {latest} AND root NOT IN (SELECT root FROM common)) t CROSS JOIN rows r ON r.root = t.root",
        f"(SELECT DISTINCT root, born {latest}) t CROSS JOIN common c ON c.root = t.root "
        f"CROSS JOIN common_rows o INDEXED BY common_by_end ON o.content = c.id AND o.ended = t.born AND o.is_shown = 0 {by_key}",
        f"common_pending o {by_key}",
    )
    queries, step = [f"{_CHOOSE}, :step + 1 FROM {each} WHERE {is_before}" for each in candidates], 0
    while sum(table.db.execute(query, {"step": step}).rowcount for query in queries):
        step += 1


def _add(table: Table, rows: Sequence[Row]) -> None:
    table.db.executemany(
        "INSERT OR IGNORE INTO chosen VALUES(?, ?, ?, ?, 0)",
        [(table.local_id_of(row.id.writer), row.id.number, row.content.root, row.born) for row in rows],
    )
