"""Finds the other rows that hold the same file, which `WriteBatch` must remove together with it.

These are concurrent duplicates (*twins*) and, for an erase, also the file's versions under its earlier names and the
imported folders that contained it. An erase collects them in the temporary table `chosen`, whose `step` is 0 for the rows
at the erased path. No row is changed here.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import Any, Final

from ralnode.api import Root
from ralnode.namespace.model.encodings import HIDDEN_ROW
from ralnode.namespace.model.rows import (
    NEVER,
    Row,
    folders_above,
    split,
)
from ralnode.namespace.model.table import BELOW, Table
from ralnode.namespace.renames.versions import Life, Lineages
from ralnode.util.folders import joined

CHOSEN: Final = "(r.writer, r.number) IN (SELECT writer, number FROM chosen)"
"""Selects the `rows r` that are listed in `chosen`."""
CHOSEN_ROWS: Final = "chosen c CROSS JOIN rows r ON r.writer = c.writer AND r.number = c.number"
_INSERT: Final = "INSERT OR IGNORE INTO chosen VALUES(?, ?, ?, ?, ?, ?)"
_IS_STORED_HERE: Final = f"((r.parent = :parent AND r.name = :name) OR {BELOW})"
_IS_OTHER: Final = (
    f"NOT {HIDDEN_ROW} AND NOT EXISTS (SELECT 1 FROM chosen c WHERE c.writer = r.writer AND c.number = r.number)"
)
_CROSSINGS: Final = f"""
    SELECT r.root, r.{{other}} FROM (SELECT DISTINCT root FROM chosen WHERE root NOT IN (SELECT root FROM common)) t
    CROSS JOIN rows r ON r.root = t.root
    WHERE r.root != x'' AND (+r.root, +r.{{other}}) IN (SELECT root, {{own}} FROM chosen) AND {_IS_OTHER}
    UNION SELECT root, {{own}} FROM chosen WHERE root IN (SELECT root FROM common)"""
"""Selects each content and time at which a move may lead between a chosen row and another. A common content has too
many rows to read here.
"""
_SHARED_NAMES: Final = f"""
    SELECT DISTINCT r.parent, r.name FROM (SELECT DISTINCT r.parent, r.name FROM {CHOSEN_ROWS} WHERE c.ended < {NEVER}) t
    CROSS JOIN rows r INDEXED BY by_place ON r.parent = t.parent AND r.name = t.name WHERE {_IS_OTHER}"""
"""Selects the paths that have both an ended chosen row and another row."""


def twins_of(table: Table, row: Row) -> list[Row]:
    """Return the live rows that are shown as one file with this row, including itself. Several exist if nodes wrote
    equal content concurrently.
    """
    return [each for each in table.live_at(row.path) if each.twin_key == row.twin_key]


def choose(table: Table, rows: Sequence[Row], where: str, values: Mapping[str, Any]) -> bool:
    """Reset `chosen` to these rows and those that meet a condition, and tell whether there are any. `values` must
    include those of `within` for the erased path.
    """
    table.db.execute("DELETE FROM chosen")
    _add(table, rows)
    columns = f"r.writer, r.number, r.root, r.born, r.ended, NOT {_IS_STORED_HERE}"
    count = table.db.execute(
        f"INSERT OR IGNORE INTO chosen SELECT {columns} FROM rows r WHERE {where}", values
    ).rowcount
    return bool(count or rows)


def choose_expanded_folders(table: Table, path: str) -> None:
    """Add the imported folders above a path that were expanded into chosen rows, since their DAGs contain the
    file too.
    """
    above = map(split, folders_above(path))
    where = f"r.parent = :parent AND r.name = :name AND r.kind = 4 AND r.ended < {NEVER} AND r.ended IN (SELECT born FROM chosen)"
    _add(table, [row for parent, name in above for row in table.rows(where, parent=parent, name=name)])


def choose_earlier_versions(table: Table) -> None:
    """Add the versions that the chosen files had under other names."""
    lineages = Lineages(table)
    moved = []
    for root, time_ms in _crossings(table, own="born", other="ended"):
        for before, later in lineages.at_instant(root, time_ms).later.items():
            if not is_chosen(table, before.key) and any(is_chosen(table, each.key) for each in later):
                moved.append(before)
    records = [(*life.key, life.root, life.born, life.ended, 1) for life in lineages.back_from(moved)]
    table.db.executemany(_INSERT, records)


def spare_shared_versions(table: Table, *, with_trash: bool) -> list[str]:
    """Take the versions out of `chosen` that also belong to a present file, and return the paths of those files.

    `with_trash` also spares the versions of the other files in the trash.
    """
    lineages = Lineages(table)
    owners = list(_successors_of_chosen(table, lineages))
    if not with_trash:
        later = lineages.forward_from(owners, lambda life: not is_chosen(table, life.key))
        owners = [life for life in later if life.ended == NEVER]
    spared = [life.key for life in lineages.back_from(owners)]
    table.execute_for_each("DELETE FROM chosen WHERE writer = ? AND number = ?", spared)
    return sorted({life.path for life in owners})


def _successors_of_chosen(table: Table, lineages: Lineages) -> Iterator[Life]:
    """Yield the other rows that continue a chosen row."""
    by_move = (lineages.at_instant(*each) for each in _crossings(table, own="ended", other="born"))
    by_name = (lineages.at_name(joined(*each)) for each in table.db.execute(_SHARED_NAMES).fetchall())
    for links in chain(by_move, by_name):
        for before, later in links.later.items():
            if is_chosen(table, before.key):
                yield from (after for after in later if not is_chosen(table, after.key))


def _crossings(table: Table, *, own: str, other: str) -> list[tuple[Root, int]]:
    return table.db.execute(_CROSSINGS.format(own=own, other=other)).fetchall()


def is_chosen(table: Table, key: tuple[int, int]) -> bool:
    """Tell whether the row with this key is listed in `chosen`."""
    return table.db.execute("SELECT 1 FROM chosen WHERE writer = ? AND number = ?", key).fetchone() is not None


def _add(table: Table, rows: Iterable[Row]) -> None:
    records = [
        (table.local_id_of(row.id.writer), row.id.number, row.content.root, row.born, row.ended, 0) for row in rows
    ]
    table.db.executemany(_INSERT, records)
