"""Chooses the trash that loses its content early: under a short `keep`, or to make room (rules 1 and 7 of this package).

This module only reads. `WriteBatch.evict` blanks the chosen rows.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from ralnode.api import Root
from ralnode.namespace.model.encodings import HELD
from ralnode.namespace.model.mount_marks import mark_of
from ralnode.namespace.model.policy import Policies
from ralnode.namespace.model.rows import DAY_MS, NEVER, STALE_MS, Dot, Row
from ralnode.namespace.model.table import Table, within
from ralnode.namespace.model.trash import ENDED, count_rows
from ralnode.namespace.retention.thinning import has_user_keep


class Victim(NamedTuple):
    """A content that may be evicted to make room, and the rows that refer to it."""

    root: Root
    size_bytes: int
    rows: Sequence[Row]


def find_overdue(table: Table, now_ms: int) -> list[Row]:
    """Return the rows that have outlived a `keep` of less than a day. The trash date moves in whole days, so it cannot
    expire them in time.
    """
    policies = Policies(table)
    found: dict[Dot, Row] = {}
    for path, settings in policies.within("").items():
        if settings.get("keep_seconds", NEVER) * 1000 < DAY_MS:
            where, values = within(path)
            ages, keep_ms = table.ages(now_ms), settings["keep_seconds"] * 1000
            since_ms = ages.date_before(keep_ms + ages.skew_ms(keep_ms)) if keep_ms else NEVER
            for row in table.rows(f"{ENDED} AND r.ended <= :since AND {where}", since=since_ms, **values):
                if not row.is_held and policies.at(row.path).set_at["keep_seconds"] == path:
                    found[row.id] = row
    if not found:
        return []
    # The rows that followed a held one stay, because their replicas release it. An imported folder that has been
    # expanded since is known only by such a row. The query's order leaves the earliest end of each path.
    held_since = {row.path: row.ended for row in table.rows(f"{HELD} ORDER BY r.ended DESC")}
    return [row for row in found.values() if row.born < held_since.get(row.path, NEVER) or mark_of(row)]


def would_shorten(table: Table, path: str, keep_seconds: int) -> bool:
    """Tell whether giving a path this `keep` would make existing trash at or below it overdue earlier."""
    if keep_seconds * 1000 >= DAY_MS or keep_seconds >= Policies(table).at(path).keep_seconds:
        return False
    where, values = within(path)
    return bool(list(table.rows(f"{ENDED} AND {where} LIMIT 1", **values)))


def find_victims(table: Table, now_ms: int, path: str = "", folder: str = "") -> list[Victim]:
    """Return the contents that may be evicted to make room for a write to `path`, in the order of eviction.

    With a `folder`, only the rows within it count. A content is left out if a row that must stay also refers to it.
    """
    policies, due = Policies(table), {row.id for row in find_overdue(table, now_ms)}
    stale_ms = table.ages(now_ms).date_before(STALE_MS)

    def rank(row: Row) -> int:
        if row.id in due:
            return 0
        is_own_intermediate = row.path == path and row.is_intermediate
        if not (is_own_intermediate or row.ended <= stale_ms) or has_user_keep(policies, row.path):
            return NEVER
        return 0 if is_own_intermediate else row.ended

    where, values = within(folder)
    by_root: dict[Root, list[Row]] = {}
    for row in table.rows(f"{ENDED} AND {where} ORDER BY r.ended", **values):
        if not row.is_held and rank(row) < NEVER:
            by_root.setdefault(row.content.root, []).append(row)
    found = [
        Victim(root, rows[0].content.size_bytes, rows)
        for root, rows in by_root.items()
        if len(rows) == count_rows(table, root, folder, len(rows) + 1)
    ]
    return sorted(found, key=lambda victim: max(map(rank, victim.rows)))
