"""The lookups from which a mount's `.snapshots` folder is built. They read one folder at a time."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ralnode.namespace.model.rows import Kind, Row, entry_of, split
from ralnode.namespace.model.table import SUBTREE, Table
from ralnode.namespace.query.by_path import scan_subfolders

_KEPT_THEN: Final = (
    f"r.born <= :time AND r.ended > :time AND (+r.root != x'' OR r.kind IN ({Kind.LINK}, {Kind.FOLDER}))"
)


def kept_rows_at(table: Table, folder: str, time_ms: int, only: str = "") -> dict[str, list[Row]]:
    """Return the kept rows that were live directly in a folder at a time, by name. `only` selects one name."""
    by_name: dict[str, list[Row]] = {}
    where = f"r.parent = :folder AND {_KEPT_THEN}{' AND r.name = :name' if only else ''} ORDER BY r.name, r.born"
    for row in table.rows(where, folder=folder, time=time_ms, name=only):
        by_name.setdefault(split(row.path)[1], []).append(row)
    return by_name


def later_folder_row(table: Table, path: str, time_ms: int) -> Row | None:
    """Return a folder's first row after a time. Its row of that time may have expired before its files, and the usual
    permissions would then open a private folder to every user.
    """
    parent, name = split(path)
    where = (
        f"r.parent = :parent AND r.name = :name AND r.kind = {Kind.FOLDER} AND r.born > :time ORDER BY r.born LIMIT 1"
    )
    return next(iter(list(table.rows(where, parent=parent, name=name, time=time_ms))), None)


def subfolder_names(table: Table, folder: str) -> Iterator[str]:
    """Yield the names of the subfolders that have any live or ended row below them, some of them twice."""
    return map(entry_of, scan_subfolders(table, folder))


def had_content(table: Table, folder: str, time_ms: int) -> bool:
    """Tell whether anything that the pool still keeps was live below a folder at a time."""
    query = f"SELECT 1 FROM rows r WHERE {SUBTREE} AND {_KEPT_THEN} LIMIT 1"
    return table.db.execute(query, {"path": folder, "time": time_ms}).fetchone() is not None
