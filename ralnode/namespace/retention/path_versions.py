"""Reads those versions of one path that are in certain states, at a cost that does not depend on its other versions.

model/state_index.py defines the states. This module only reads.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from typing import Final

from ralnode.namespace.model.rows import NEVER, Kind, Row, split
from ralnode.namespace.model.state_index import DATE, ENDED, WITH_CONTENT, States, in_states
from ralnode.namespace.model.table import SUBTREE, Table

_AT_PATH: Final = "r.parent = :parent AND r.name = :name"


def ended_versions(table: Table, path: str, states: States, since_ms: int = 0, until_ms: int = NEVER) -> list[Row]:
    """Return the rows of a path that are in these states and ended between two times, inclusive, oldest first."""
    parent, name = split(path)
    where = (
        f"{in_states(states)} AND {_AT_PATH} AND {DATE} BETWEEN :since AND :until "
        "ORDER BY r.born, r.ended, r.writer, r.number"
    )
    return table.rows_in_states(where, parent=parent, name=name, since=since_ms, until=until_ms)


def rows_within(table: Table, path: str, states: States, until_ms: int = NEVER) -> list[Row]:
    """Return the rows at and below a path that are in these states and did not end after a time. "" is the whole pool."""
    parent, name = split(path)
    found: list[Row] = []
    for place in (_AT_PATH, SUBTREE) if path else ("true",):
        where = f"{in_states(states)} AND {place} AND r.ended <= :until"
        found += table.rows_in_states(where, parent=parent, name=name, path=path, until=until_ms)
    return found


def has_version(table: Table, path: str, states: States, until_ms: int = NEVER) -> bool:
    """Tell whether a path has a row that is in one of these states and did not end after a time."""
    parent, name = split(path)
    where = f"{in_states(states)} AND {_AT_PATH} AND {DATE} <= :until LIMIT 1"
    return bool(table.rows_in_states(where, parent=parent, name=name, until=until_ms))


def newest_first(table: Table, path: str, states: States, since_ms: int = 0, until_ms: int = NEVER) -> Iterator[Row]:
    """Yield the rows of `ended_versions`, the latest born first. Rows are read only as they are needed."""
    waiting: list[Row] = []
    end_ms = _latest_end_ms(table, path, states, until_ms + 1)
    while end_ms >= since_ms:
        waiting += ended_versions(table, path, states, end_ms, end_ms)
        waiting.sort(key=lambda row: (row.born, row.ended), reverse=True)
        end_ms = _latest_end_ms(table, path, states, end_ms)
        # Concurrent versions overlap, so a row that ended earlier may have been born later.
        while waiting and waiting[0].born >= end_ms:
            yield waiting.pop(0)
    yield from waiting


def last_ended(table: Table, path: str, kind: Kind) -> Row | None:
    """Return the row of this kind that has ended last at a path, or None. Of several, it is the one born last."""
    end_ms = _latest_end_ms(table, path, ENDED, NEVER)
    while end_ms >= 0:
        rows = [row for row in ended_versions(table, path, ENDED, end_ms, end_ms) if row.content.kind is kind]
        if rows:
            return max(rows, key=lambda row: (row.born, row.id))
        end_ms = _latest_end_ms(table, path, ENDED, end_ms)
    return None


def _latest_end_ms(table: Table, path: str, states: States, before_ms: int) -> int:
    """Return the latest end before a time among a path's rows in these states, or -1."""
    parent, name = split(path)
    query = _latest_end_query(table.rows_by_state, states)
    return table.number(query, {"parent": parent, "name": name, "before": before_ms})


@cache
def _latest_end_query(rows: str, states: States) -> str:
    """Return a query with one lookup for each state. A single lookup for all of them would sort all their rows."""
    rest = f"{_AT_PATH} AND {DATE} < :before ORDER BY {DATE} DESC LIMIT 1"
    lookups = [f"(SELECT {DATE} FROM {rows} WHERE {in_states(frozenset({state}))} AND {rest})" for state in states]
    ends = ", ".join(f"coalesce({lookup}, -1)" for lookup in lookups)
    return f"SELECT max(-1, {ends})"


def latest_ended(table: Table, path: str, count: int) -> tuple[list[Row], int]:
    """Return all rows of a path that ended at or after some time, and that time.

    The time is the latest that gives at least `count` rows. It is 0 if the path has fewer ended rows than that.
    """
    parent, name = split(path)
    query = _nth_latest_end_query(table.rows_by_state)
    since_ms = table.number(query, {"parent": parent, "name": name, "count": count})
    return ended_versions(table, path, ENDED, since_ms), since_ms


@cache
def _nth_latest_end_query(rows: str) -> str:
    """Return a query for the end that is `:count` places from the latest, or 0. It has one lookup for each state."""
    rest = f"{_AT_PATH} ORDER BY {DATE} DESC LIMIT :count"
    lookups = [f"SELECT {DATE} AS date FROM {rows} WHERE {in_states(frozenset({state}))} AND {rest}" for state in ENDED]
    ends = " UNION ALL ".join(f"SELECT date FROM ({lookup})" for lookup in lookups)
    return f"SELECT coalesce((SELECT date FROM ({ends}) ORDER BY date DESC LIMIT 1 OFFSET :count - 1), 0)"


def versions_with_content(table: Table, path: str, ended_since_ms: int = 0) -> list[Row]:
    """Return the rows of a path that still have content and did not end before a time, oldest first."""
    versions = with_live_versions(table, path, ended_versions(table, path, WITH_CONTENT, ended_since_ms))
    return [row for row in versions if row.ended >= ended_since_ms]


def with_live_versions(table: Table, path: str, ended: list[Row]) -> list[Row]:
    """Return these ended rows of a path together with its live rows that have content, oldest first."""
    live = [row for row in table.live_at(path) if row.content.root]
    return sorted(ended + live, key=lambda row: (row.born, row.ended))
