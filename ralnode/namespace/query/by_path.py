"""Small lookups by path, for callers that need less than a listing."""

from __future__ import annotations

from collections.abc import Iterator

from ralnode.namespace.model.encodings import HIDDEN
from ralnode.namespace.model.rows import NEVER, Row
from ralnode.namespace.model.table import Table, within
from ralnode.util.folders import joined


def has_history(table: Table, path: str) -> bool:
    """Tell whether any live or ended row lies at or below a path."""
    where, values = within(path)
    return bool(list(table.rows(f"{where} LIMIT 1", **values)))


def has_live_row_since(table: Table, path: str, time_ms: int) -> bool:
    """Tell whether a live row at or below a path was written at or after a time."""
    where, values = within(path)
    return bool(
        list(table.rows(f"{where} AND +r.ended = {NEVER} AND +r.born >= :time LIMIT 1", time=time_ms, **values))
    )


def has_row_of_size(table: Table, path: str, size_bytes: int) -> bool:
    """Tell whether any live or ended row at or below a path has this size. It may read all of those rows."""
    where, values = within(path)
    return bool(list(table.rows(f"r.size = :size AND {where} LIMIT 1", size=size_bytes, **values)))


def first_shown_name(table: Table, folder: str, start: str) -> str | None:
    """Return the first name from `start` on under which a row is shown directly in a folder, or None."""
    query = "SELECT shown FROM rows WHERE parent = ? AND shown >= ? ORDER BY shown LIMIT 1"
    found = table.db.execute(query, (folder, start)).fetchone()
    return found[0] if found else None


def first_filled_folder(table: Table, folder: str, start: str) -> str | None:
    """Return the first path from `start` on that directly contains a shown row, or None. Both are relative to `folder`."""
    prefix = f"{folder}/" if folder else ""
    query = "SELECT parent FROM rows WHERE shown IS NOT NULL AND parent >= ? ORDER BY parent LIMIT 1"
    found = table.db.execute(query, (prefix + start,)).fetchone()
    return found[0].removeprefix(prefix) if found and found[0].startswith(prefix) else None


def part_of_each_spill(table: Table) -> list[Row]:
    """Return one live row from each hidden folder that holds the parts of an unfinished write (files/write/spill.py)."""
    where = "r.parent > :first AND r.parent < :end AND r.parent GLOB :pattern AND r.shown IS NOT NULL GROUP BY r.parent"
    return list(table.rows(where, first=HIDDEN, end=f"{HIDDEN}g", pattern=f"{HIDDEN}{'[0-9a-f]' * 16}*"))


def scan_subfolders(table: Table, folder: str, rows: str = "FROM rows WHERE true", start: str = "") -> Iterator[str]:
    """Yield one or two relative paths for each subfolder that has some of these `rows` below it, from `start` on.

    They are the subfolder's own name if rows lie directly in it, and the first deeper folder that has rows. The order
    is that of the index, and each path costs one lookup.
    """
    prefix = joined(folder, "")
    query = f"SELECT parent {rows} AND parent >= ? AND parent < ? ORDER BY parent LIMIT 1"
    lower_bound = prefix + (start or "\x01")
    upper_bound = f"{folder}0" if folder else b""  # "0" comes after "/", and SQLite sorts bytes after all text
    while found := table.db.execute(query, (lower_bound, upper_bound)).fetchone():
        relative = found[0].removeprefix(prefix)
        yield relative
        name, slash, _ = relative.partition("/")
        if slash:
            lower_bound = prefix + name + "0"  # skip everything below the subfolder
        else:
            lower_bound = prefix + name + "\x01"  # skip only this parent, since `a-b` comes between `a` and `a/c`
