"""Finds the held versions, and decides which of them may be released (rule 8 of this package). This module only reads."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import chain
from typing import Final, NamedTuple

from ralnode.api import Root
from ralnode.namespace.model import encodings
from ralnode.namespace.model.hide_markers import marked_row
from ralnode.namespace.model.mount_marks import mark_of
from ralnode.namespace.model.rows import NEVER, Row
from ralnode.namespace.model.state_index import HELD, WITH_CONTENT
from ralnode.namespace.model.table import Table
from ralnode.namespace.retention.path_versions import (
    ended_versions,
    has_version,
    newest_first,
    rows_within,
    with_live_versions,
)

_HELD_COUNT_MAX: Final = 10
"""The most versions of one file that stay held while it is unknown which of them have their replicas."""


class Hold(NamedTuple):
    """The held versions of one file, and the versions with content that decide about them."""

    held: Sequence[Row]
    versions: Sequence[Row]
    """The held versions, the last version, and all that were born after a held one ended, oldest first."""
    was_moved: bool
    """Whether the last version lives on under another name. That version is then held too, until its replicas are
    confirmed.
    """

    def released_by(self, confirmed: set[Root]) -> list[Row]:
        """Return the held rows that may be released: a later version's content is in `confirmed`, or no later version
        is left.
        """
        newest_ms = max((row.born for row in self.versions), default=0)
        # A mount's version that has been released may lose its content at any moment, so it makes no other one safe.
        reliable = (row for row in self.versions if row.is_held or row.born == newest_ms or not mark_of(row))
        safe_born_ms = max((row.born for row in reliable if row.content.root in confirmed), default=0)
        is_waiting = self.was_moved and safe_born_ms < newest_ms
        return [row for row in self.held if row.ended <= safe_born_ms or (row.ended > newest_ms and not is_waiting)]


def find_holds(table: Table, paths: Iterable[str]) -> list[Hold]:
    """Return a `Hold` for each file with held versions at or below these paths. "" is the whole pool. A hide marker is
    held with its row, and is listed only once that row is released.
    """
    by_path: dict[str, list[Row]] = {}
    held_rows = chain.from_iterable(held_within(table, path) for path in paths)
    for row in without_waiting_markers(table, held_rows):
        by_path.setdefault(row.path, []).append(row)
    return [hold_of(table, path, held) for path, held in by_path.items()]


def without_waiting_markers(table: Table, held: Iterable[Row]) -> list[Row]:
    """Return these held rows except the hide markers whose rows are still held."""
    found = []
    for row in held:
        marked = marked_row(table, row)
        if marked is None or not marked.is_held:
            found.append(row)
    return found


def held_within(table: Table, path: str) -> list[Row]:
    """Return the held rows at and below a path, at a cost that does not depend on holds elsewhere."""
    return rows_within(table, path, HELD)


def has_held_version(table: Table, path: str) -> bool:
    """Tell whether a file has a held version with content."""
    return has_version(table, path, HELD & WITH_CONTENT)


def hold_of(table: Table, path: str, held: Sequence[Row]) -> Hold:
    """Return the `Hold` for these held rows of a path, of which there must be at least one."""
    since_ms = min(last_born_ms(table, path), *(row.ended for row in held))
    recent = with_live_versions(table, path, ended_versions(table, path, WITH_CONTENT, since_ms))
    versions = [row for row in recent if row.born >= since_ms or row.is_held]
    if not versions or (last := versions[-1]).ended == NEVER:
        return Hold(held, versions, was_moved=False)
    moved = table.first_with_root(last.content.root, f"r.born >= :ended AND {encodings.LIVE_OR_HELD}", ended=last.ended)
    return Hold(held, versions, was_moved=moved is not None)


def last_born_ms(table: Table, path: str) -> int:
    """Return the birth of a path's newest version with content, or 0. A live version goes before all ended ones."""
    live = with_live_versions(table, path, [])
    if live:
        return live[-1].born
    newest = next(newest_first(table, path, WITH_CONTENT), None)
    return 0 if newest is None else newest.born


def find_needless_holds(held: Sequence[Row], uncopied_since_ms: int = NEVER) -> list[Row]:
    """Return the held versions of one file that may be released although no later version has its replicas.

    A hold protects the last version that has its replicas. That is the oldest of the `held` rows, or one of
    the next few, whose replicas have not been counted yet. No version from after `uncopied_since_ms` can have its replicas.
    """
    later = sorted(held, key=lambda row: row.born)[1:]
    return [
        row
        for older_count, row in enumerate(later, 1)
        if (older_count >= _HELD_COUNT_MAX or row.born > uncopied_since_ms) and mark_of(row)
    ]
