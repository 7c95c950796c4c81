"""Decides under which name each live row is shown, when several nodes have written to one path concurrently.

The result is stored in the `shown` column, so that a lookup is a single query. Every node computes that column for
itself with `rows.shown`; it is never sent. Merges and local writes call this module after they change rows.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from ralnode.api import Root
from ralnode.namespace.model.encodings import CONFLICT_COPY
from ralnode.namespace.model.rows import folders_above, shown, split
from ralnode.namespace.model.state_index import LIVE, in_states
from ralnode.namespace.model.table import Table
from ralnode.util.folders import joined

_NOTED_BESIDE: Final = f"r.parent = t.parent AND r.name = t.name AND {in_states(LIVE)}"
"""Joins the noted paths `t` to their live rows that are not shown under their own names."""
_CONFLICTS_OF_SHOWN: Final = f"""
SELECT r.parent, r.name FROM (SELECT parent, name, iif(parent = '', name, parent || '/' || name) AS path FROM touched) t
CROSS JOIN rows r INDEXED BY by_shown ON r.parent = t.parent AND r.shown = t.name
WHERE r.name != t.name OR {CONFLICT_COPY}
OR (SELECT count(*) FROM rows x INDEXED BY by_shown WHERE x.parent = t.parent AND x.shown = t.name AND x.name = t.name) > 1
OR r.kind != 3 AND (
    EXISTS (SELECT 1 FROM rows x WHERE x.shown IS NOT NULL AND x.parent = t.path)
    OR EXISTS (SELECT 1 FROM rows x WHERE x.shown IS NOT NULL AND x.parent >= t.path || '/' AND x.parent < t.path || '0'))
"""
"""Selects the paths of the rows that are shown at a noted path, but may have no right to that name: conflict copies,
several rows under one name, and a file that has rows below it.
"""


def resolve(table: Table, paths: Iterable[str]) -> set[Root]:
    """Update the shown names at paths where rows were added or removed. Return the roots that `resolve_one` reports."""
    note_paths(table, paths)
    return resolve_noted(table)


def note_paths(table: Table, paths: Iterable[str]) -> None:
    """Queue paths and their ancestors for `resolve_noted`, in the temporary table `touched`."""
    groups = [split(path) for path in paths]
    parents = {parent for parent, _ in groups if parent}
    groups += {split(folder) for parent in parents for folder in (*folders_above(parent), parent)}
    table.execute_for_each("INSERT OR IGNORE INTO touched VALUES(?, ?)", groups)


def resolve_noted(table: Table) -> set[Root]:
    """Resolve the queued paths that have a conflict, and empty the queue. Return the roots that `resolve_one`
    reports.
    """
    db = table.db
    beside = f"SELECT t.parent, t.name FROM touched t CROSS JOIN {table.rows_by_state} ON {_NOTED_BESIDE}"
    conflicting = set(db.execute(beside))
    conflicting.update(db.execute(_CONFLICTS_OF_SHOWN))
    db.execute("DELETE FROM touched")
    found = set[Root]()
    for parent, name in sorted(conflicting):
        found |= resolve_one(table, joined(parent, name))
    return found


def resolve_one(table: Table, path: str) -> set[Root]:
    """Update the shown names of one path's live rows. Return their roots if the path is top-level, since the engine
    lists contents by top-level name.
    """
    rows, (parent, _) = table.live_at(path), split(path)

    def is_taken(name: str) -> bool:
        other = joined(parent, name)
        return bool(table.live_at(other)) or table.has_below(other)

    names = shown(rows, is_folder=table.has_below(path), machine_of=table.machine_of, is_taken=is_taken)
    under = {each[0].id: name for name, each in names.items()}
    table.db.executemany(
        "UPDATE rows SET shown = ? WHERE writer = ? AND number = ?",
        [(under.get(row.id), table.local_id_of(row.id.writer), row.id.number) for row in rows],
    )
    return {row.content.root for row in rows if row.content.root and not parent}
