"""Finds the deleted folders by their own rows, so that the trash also has those that held no file.

A folder's row has no content that an erase could remove. An erase cuts its stay to the shortest one, a day, and the
trash lists only the folders that stay longer.
"""

from __future__ import annotations

import json
from typing import Final

from ralnode.namespace.model.encodings import HIDDEN, HIDDEN_ROW
from ralnode.namespace.model.rows import DAY_MS, NEVER, Kind, Row, folders_above
from ralnode.namespace.model.table import Table
from ralnode.namespace.query.deleted_files import DeletedFile
from ralnode.namespace.renames.followed_rows import present_rows, with_followed
from ralnode.util.folders import is_below, joined

_ENDED: Final = f"r.until < {NEVER} AND NOT {HIDDEN_ROW}"
_BLANK: Final = f"+r.root = x'' AND +r.kind NOT IN ({Kind.FOLDER:d}, {Kind.LINK:d})"
_BIRTHS: Final = f"""SELECT r.born, r.parent, r.name FROM entries e CROSS JOIN rows r INDEXED BY by_entry
    ON r.entry = e.id AND r.born BETWEEN :first AND :last
    WHERE +r.born IN (SELECT value FROM json_each(:times)) AND NOT {HIDDEN_ROW}"""
"""Selects the rows that began at some times. It reads one range of the index for each top-level name, since a search
for each name and time could cost more than the whole table.
"""


def ended_folders(table: Table, path: str) -> list[Row]:
    """List the ended rows of the folders at and below a path, under their present paths and in the order of those."""
    rows = present_rows(table, path, f"{_ENDED} AND +r.kind = {Kind.FOLDER:d}")
    return sorted(rows, key=lambda row: (row.path, row.ended))


def deleted_folders(table: Table, path: str) -> list[Row]:
    """Return the last row of each folder in the trash at and below a path, under its present path."""
    if path.startswith(HIDDEN):
        return []
    last_rows = {row.path: row for row in ended_folders(table, path)}
    gone = [row for row in last_rows.values() if row.is_kept_longer_than(DAY_MS) and not table.exists(row.path)]
    if not gone:
        return []
    where, values = with_followed(table, path)
    erased = table.db.execute(f"SELECT DISTINCT r.ended FROM rows r WHERE {where} AND {_ENDED} AND {_BLANK}", values)
    paths_by_end = {row.ended: row.path for row in gone}
    for (ended_ms,) in erased:  # these folders went with files that have left the trash
        paths_by_end.pop(ended_ms, None)
    # A deletion writes no row but that of a folder above. Any other change has moved or replaced the folder.
    times = list(paths_by_end)
    span = {"first": min(times, default=0), "last": max(times, default=0), "times": json.dumps(times)}
    for born_ms, parent, name in table.db.execute(_BIRTHS, span):
        if born_ms in paths_by_end and not is_below(paths_by_end[born_ms], joined(parent, name)):
            del paths_by_end[born_ms]
    return [row for row in gone if row.ended in paths_by_end]


def empty_folders(table: Table, path: str) -> list[DeletedFile]:
    """Describe the innermost of the `deleted_folders` as files. The others come back with them."""
    rows = deleted_folders(table, path)
    outer = {folder for row in rows for folder in folders_above(row.path)}
    found = []
    for row in rows:
        if row.path not in outer:
            key = table.local_id_of(row.id.writer), row.id.number
            found.append(DeletedFile(key, row.path, row.ended, 0, row.until, row.path))
    return found
