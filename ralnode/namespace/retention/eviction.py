"""Chooses the trash that loses its content early: under a short `keep`, or to make room (rules 1 and 7 of this package).

This module only reads. `WriteBatch.evict` blanks the chosen rows.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Final, NamedTuple

from ralnode.api import Root
from ralnode.api._folders import is_within, joined
from ralnode.namespace.model.change_log import Changes
from ralnode.namespace.model.mount_marks import mark_of
from ralnode.namespace.model.policy import Policies
from ralnode.namespace.model.rows import DAY_MS, NEVER, STALE_MS, Row, entry_of, split
from ralnode.namespace.model.state_index import HELD, WITH_CONTENT
from ralnode.namespace.model.table import Table, within
from ralnode.namespace.model.trash import ENDED, count_rows
from ralnode.namespace.retention.path_versions import ended_versions, has_version, rows_within
from ralnode.namespace.retention.thinning import has_user_keep

_EVICTABLE: Final = WITH_CONTENT - HELD
_ENDED_BETWEEN: Final = (
    "SELECT DISTINCT r.parent, r.name FROM rows r INDEXED BY by_entry_end "
    f"WHERE r.entry = (SELECT id FROM entries WHERE name = :entry) AND r.ended > :after AND r.ended <= :until AND {ENDED}"
)
"""Selects the paths of the trash of a top-level name that ended within a period."""


class Victim(NamedTuple):
    """A content that may be evicted to make room, and the rows that refer to it."""

    root: Root
    size_bytes: int
    rows: Sequence[Row]


class OverdueCursor(NamedTuple):
    """The point at which a search for overdue rows has left off. Pass it on only if the found rows were then evicted."""

    serial: int = 0
    """The `Changes.serial` up to which changes were looked at."""
    due_dates: Mapping[str, int] = {}
    """For each path with a short `keep`, the time up to which ended rows were overdue."""


def find_overdue(table: Table, now_ms: int, paths: Collection[str] | None = None) -> list[Row]:
    """Return the rows that have outlived a `keep` of less than a day, in the whole pool or at exactly these paths. The
    trash date moves in whole days, so it cannot expire them in time.
    """
    policies = Policies(table)
    found: list[Row] = []
    for folder, due_ms in _due_dates(table, now_ms).items():
        if paths is None:
            rows = rows_within(table, folder, _EVICTABLE, due_ms)
        else:
            inside = [path for path in paths if is_within(path, folder)]
            rows = [row for path in inside for row in ended_versions(table, path, _EVICTABLE, 0, due_ms)]
        found += [row for row in rows if policies.at(row.path).set_at["keep_seconds"] == folder]
    # The rows that followed a held one stay, because their replicas release it. An imported folder that has been
    # expanded since is known only by such a row.
    return [row for row in found if mark_of(row) or not has_version(table, row.path, HELD, row.born)]


def find_newly_overdue(
    table: Table, now_ms: int, previous: OverdueCursor, changes: Changes
) -> tuple[list[Row], OverdueCursor]:
    """Return the overdue rows, and the cursor for the next search. This reads only the paths whose rows have changed or
    fallen due since the previous search.
    """
    due_dates = _due_dates(table, now_ms)
    cursor = OverdueCursor(changes.serial, due_dates)
    if changes.paths is None or due_dates.keys() != previous.due_dates.keys():
        return find_overdue(table, now_ms), cursor
    paths = set(changes.paths)
    for folder, due_ms in due_dates.items():
        values = {"entry": entry_of(folder), "after": previous.due_dates[folder], "until": due_ms}
        paths.update(joined(parent, name) for parent, name in table.db.execute(_ENDED_BETWEEN, values))
    return find_overdue(table, now_ms, paths), cursor


def _due_dates(table: Table, now_ms: int) -> dict[str, int]:
    """Return, for each path with a `keep` of less than a day, the time up to which its ended rows are overdue."""
    found: dict[str, int] = {}
    for path, settings in Policies(table).within("").items():
        keep_ms = settings.get("keep_seconds", NEVER) * 1000
        if keep_ms == 0:
            found[path] = NEVER
        elif keep_ms < DAY_MS:
            ages = table.ages(now_ms)
            found[path] = ages.date_before(keep_ms + ages.skew_ms(keep_ms))
    return found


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
    policies, due = Policies(table), {row.id: row.ended for row in find_overdue(table, now_ms)}
    stale_ms = table.ages(now_ms).date_before(STALE_MS)

    def rank(row: Row) -> int:
        if row.id in due:
            return 0
        is_own_intermediate = row.path == path and row.is_intermediate
        if not (is_own_intermediate or row.ended <= stale_ms) or has_user_keep(policies, row.path):
            return NEVER
        return 0 if is_own_intermediate else row.ended

    where, values = within(folder)
    # No index sorts the trash by its end. SQLite passes over the rows that are too young much faster than `rank` would.
    may_rank = "(+r.ended <= :latest OR (+r.parent = :own_parent AND +r.name = :own_name))"
    own_parent, own_name = split(path)
    limits = {"latest": max([stale_ms, *due.values()]), "own_parent": own_parent, "own_name": own_name}
    by_root: dict[Root, list[Row]] = {}
    for row in table.rows(f"{ENDED} AND {where} AND {may_rank} ORDER BY r.ended", **values, **limits):
        if not row.is_held and rank(row) < NEVER:
            by_root.setdefault(row.content.root, []).append(row)
    found = [
        Victim(root, rows[0].content.size_bytes, rows)
        for root, rows in by_root.items()
        if len(rows) == count_rows(table, root, folder, len(rows) + 1)
    ]
    return sorted(found, key=lambda victim: max(map(rank, victim.rows)))
