"""Finds the history that has followed a folder: the ended rows that are stored under one of its earlier names.

Expiry, quotas, S3's versions and a mount's `.snapshots` know only the stored paths, and do not use this module.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import replace
from typing import Any, Final

from ralnode.namespace.model.policy import Policies
from ralnode.namespace.model.rows import Row, split
from ralnode.namespace.model.table import SUBTREE, Table, within
from ralnode.namespace.renames.records import moves_in
from ralnode.util.folders import is_within

PRESENT_PATH: Final = "present_path(r.parent, r.name, r.ended)"
"""The present path of one of the `rows r`. `moves_in` must have been called in this transaction."""
_EARLIER: Final = "SELECT r.writer, r.number FROM json_each(:earlier_names) n CROSS JOIN rows r INDEXED BY by_place ON"
LEADS_IN: Final = f"substr({PRESENT_PATH} || '/', 1, length(:path) + 1) = :path || '/'"
"""Selects the `rows r` whose present path is at or below `:path`."""
_STORED_OR_FOLLOWED: Final = f"""(r.writer, r.number) IN (SELECT writer, number FROM (
    SELECT r.writer, r.number FROM rows r WHERE r.parent = :parent AND r.name = :name
    UNION ALL SELECT r.writer, r.number FROM rows r WHERE {SUBTREE}
    UNION ALL {_EARLIER} r.parent = json_extract(n.value, '$[1]') AND r.name = json_extract(n.value, '$[2]') WHERE {LEADS_IN}
    UNION ALL {_EARLIER} {SUBTREE.replace(":path", "json_extract(n.value, '$[0]')")} WHERE {LEADS_IN}))"""


def with_followed(table: Table, path: str) -> tuple[str, dict[str, str]]:
    """Return what `within` does, for the rows whose stored or present path is at or below `path`."""
    where, values = within(path)
    names = moves_in(table).earlier_names(path)
    if not names:
        return where, values
    earlier_names = json.dumps([(name, *split(name)) for name in names], ensure_ascii=False)
    return _STORED_OR_FOLLOWED, {**values, "earlier_names": earlier_names}


def rows_to_erase(table: Table, path: str, *, frees_quota: bool = False) -> tuple[str, dict[str, str]]:
    """Return what `within` does, for the rows that an erase of a path reaches.

    Those are the rows whose present path is at or below `path`. The history that has left with a moved folder belongs to
    that folder. Its old name reaches it only as long as that name has no rows of its own. With `frees_quota`, a folder
    with a quota always reaches it, since it still counts for that quota.
    """
    where, values = with_followed(table, path)
    has_moved_folder = any(is_within(move.old, path) or is_within(path, move.old) for move in moves_in(table).all)
    has_quota = "quota_bytes" in Policies(table).along(path).get(path, {})
    if not path or not has_moved_folder or (frees_quota and has_quota):
        return where, values
    own = f"{where} AND {LEADS_IN}"
    has_own_rows = table.db.execute(f"SELECT 1 FROM rows r WHERE {own} LIMIT 1", values).fetchone() is not None
    return own if has_own_rows else where, values


def present_rows(table: Table, path: str, condition: str, **values: Any) -> Iterator[Row]:
    """Yield the rows that meet a condition and whose present path is at or below `path`, each under that present path."""
    where, place = with_followed(table, path)
    moves = moves_in(table)
    for row in table.rows(f"{where} AND {condition}", **place, **values):
        present = moves.carry(row.path, row.ended)
        if is_within(present, path):
            yield replace(row, path=present)


def stored_path_at(table: Table, path: str, time_ms: int) -> str:
    """Return the stored path that `PATH@TIME` stands for. That is `path` itself, unless nothing was there at the time and
    its folder had another name.
    """
    earlier = moves_in(table).name_at(path, time_ms)
    if earlier == path:
        return path
    where, values = within(path)
    query = f"SELECT 1 FROM rows r WHERE {where} AND +r.born <= :time AND +r.ended > :time LIMIT 1"
    was_in_use = table.db.execute(query, {**values, "time": time_ms}).fetchone() is not None
    return path if was_in_use else earlier
