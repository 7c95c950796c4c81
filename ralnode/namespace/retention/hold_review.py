"""Chooses the holds that the periodic check must judge (rule 8 of this package). This module only reads.

While a machine is off, every overwrite adds a hold, and no replica count can release it. Such a file is looked at again
only when its rows change, or the number of hosts does.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from ralnode.namespace.model import encodings
from ralnode.namespace.model.change_log import Changes
from ralnode.namespace.model.policy import Policies
from ralnode.namespace.model.state_index import HELD, INTERMEDIATE, MARKED, in_states
from ralnode.namespace.model.table import Table
from ralnode.namespace.retention.holds import Hold, hold_of, last_born_ms, without_waiting_markers
from ralnode.namespace.retention.path_versions import ended_versions, has_version
from ralnode.util.folders import joined


class HostCounts(NamedTuple):
    """The numbers of hosts that decide whether a version can have its replicas."""

    storing: int
    """The hosts that store replicas, online or not."""
    storing_online: int
    """The storing hosts that are online."""
    all_online: int
    """All hosts that are online, including those that store no replicas."""

    def wanted_replicas(self, copies: int) -> int:
        """Return the number of replicas that releases a hold, for a content with this copy count."""
        return max(1, min(copies, self.storing))

    def can_confirm(self, copies: int) -> bool:
        """Tell whether enough hosts are online to confirm the replicas of a content with this copy count."""
        return self.wanted_replicas(copies) <= self.all_online


class ReviewCursor(NamedTuple):
    """The point at which a review has left off. Pass it to the next review only if the holds were then judged."""

    serial: int = 0
    """The `Changes.serial` up to which changes were reviewed."""
    hosts: HostCounts | None = None
    waiting: frozenset[str] = frozenset()
    """The paths whose holds may end without a change of their own rows or of the hosts."""


class Review(NamedTuple):
    """The result of `review_holds`."""

    holds: list[Hold]
    """The holds to judge. A `Hold` may lack the held rows that nothing can release now."""
    paths: Collection[str] | None
    """The paths that were looked at, or None for all."""
    with_intermediate: set[str]
    """Those of the `paths` that have a held intermediate version."""
    is_any_held: bool
    """Whether the pool has any held row, looked at or not."""
    cursor: ReviewCursor


def review_holds(table: Table, previous: ReviewCursor, changes: Changes, hosts: HostCounts) -> Review:
    """Return the holds that may have become needless since the previous review, given the changes since then."""
    paths = None
    if changes.paths is not None and hosts == previous.hosts:
        paths = changes.paths | previous.waiting
    if not list(table.rows(f"{encodings.HELD} LIMIT 1")):
        return Review([], paths, set(), False, ReviewCursor(changes.serial, hosts))
    policies = Policies(table)
    holds: list[Hold] = []
    waiting: set[str] = set()
    with_intermediate: set[str] = set()
    for path in _held_paths(table, paths):
        # No content of the path has a lower copy count than the path itself.
        can_confirm = hosts.can_confirm(policies.for_write(path, 1).copies)
        has_marked = has_version(table, path, HELD & MARKED)
        # Without replicas or marks, only a row that no version has followed can be released.
        since_ms = 0 if can_confirm or has_marked else last_born_ms(table, path)
        rows = ended_versions(table, path, HELD, since_ms)
        held = without_waiting_markers(table, rows)
        has_waiting_marker = len(held) < len(rows)
        if can_confirm or has_waiting_marker or (has_marked and len(held) > 1):
            waiting.add(path)
        if held:
            hold = hold_of(table, path, held)
            holds.append(hold)
            if hold.was_moved:
                waiting.add(path)
        if has_version(table, path, HELD & INTERMEDIATE):
            with_intermediate.add(path)
    return Review(holds, paths, with_intermediate, True, ReviewCursor(changes.serial, hosts, frozenset(waiting)))


def _held_paths(table: Table, paths: Collection[str] | None) -> list[str]:
    """Return the paths that have held rows, among these or in the whole pool."""
    if paths is not None:
        return [path for path in paths if has_version(table, path, HELD)]
    # The second condition repeats the first. Without `by_state`, it lets SQLite use another index.
    query = f"SELECT DISTINCT r.parent, r.name FROM {table.rows_by_state} WHERE {in_states(HELD)} AND {encodings.HELD}"
    return [joined(parent, name) for parent, name in table.db.execute(query).fetchall()]
