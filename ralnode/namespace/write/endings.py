"""`Endings` ends rows within one change. It also releases, evicts or blanks rows that have ended.

An ended row is in the trash until its `until`. The package `retention` decides which rows may leave it early.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from ralnode.api import Root
from ralnode.namespace.model import (
    encodings,
)
from ralnode.namespace.model.encodings import BLANK, HIDDEN, HIDDEN_ROW, LIVE_OR_HELD, RELEASE_HOLD, SNAPSHOT
from ralnode.namespace.model.rows import (
    DAY_MS,
    KEEP_MS,
    NEVER,
    Row,
)
from ralnode.namespace.model.table import SUBTREE, within
from ralnode.namespace.query.deleted_folders import deleted_folders, ended_folders
from ralnode.namespace.retention import eviction
from ralnode.namespace.write.row_writer import RowWriter
from ralnode.util.quantities import format_size


class Endings:
    """The part of a `WriteBatch` that takes rows out of use."""

    def __init__(self, rows: RowWriter) -> None:
        self._rows = rows
        self._table = rows.table
        self._ended_roots: set[Root] = set()
        self.emptied: set[str] = set()
        """The paths that existed when this change began, and that it may have removed."""

    def end(self, rows: Sequence[Row], extra_ms: int = 0) -> None:
        """End live rows, adding `extra_ms` from `until_offset_ms` to their `until`. Each stays at least a day, so that
        its end can reach all nodes.
        """
        ended = []
        for row in rows:
            until = self.kept_until(row.path) + extra_ms
            ended.append((self._rows.clock, until, *self._rows.key(row)))
            self._rows.touch(row.path, row.content.root)
            self._ended_roots.add(row.content.root)
        self._table.execute_for_each(
            "UPDATE rows SET ended = min(ended, ?), until = min(until, ?), shown = NULL WHERE writer = ? AND number = ?",
            ended,
        )
        self._rows.changed.update(map(self._rows.key, rows))

    def end_below(self, folder: str, *, erases: bool = False) -> int:
        """End the live rows below a folder as `end` does, and return how many. With `erases`, end only rows with
        content, and blank them.
        """
        count, live = 0, f"{SUBTREE} AND +r.ended = {NEVER}" + (" AND +r.root != x''" if erases else "")
        settings_by_path = self._rows.policies.within(folder)
        with_keep = (path for path, settings in settings_by_path.items() if "keep_seconds" in settings)
        for path in sorted({*with_keep, folder}, key=len, reverse=True):  # the nearest setting counts
            until = self.kept_until(path)
            where, values = ("1", {}) if path == folder else within(path)
            count += self._rows.update_where(
                f"{live.replace(':path', ':folder')} AND {where}",
                {**values, "folder": folder},
                f"ended = {self._rows.clock}, until = min(until, {until}), shown = NULL"
                + (f", {BLANK}" if erases else ""),
                self._rows.touched.erased if erases and not folder.startswith(HIDDEN) else self._ended_roots,
            )
        return count

    def kept_until(self, path: str) -> int:
        """Return the `until` of a row that ends in this change."""
        return max(self._rows.clock + self._kept_ms(path), self._rows.expired + DAY_MS)

    def _kept_ms(self, path: str) -> int:
        if path.startswith(HIDDEN):
            return DAY_MS
        if not self._rows.policies.along(path):
            return KEEP_MS
        return max(DAY_MS, self._rows.policies.at(path).keep_seconds * 1000)

    def has_ended(self, root: Root) -> bool:
        return root in self._ended_roots or root in self._rows.touched.erased

    def keep_in_trash(self, rows: Sequence[Row], latest_ms: int) -> None:
        """Write ended copies of rows, so that they can be restored for at least 30 days from `latest_ms`, the latest
        known change.

        This protects files that other nodes removed long ago, and files that were removed under a wrong clock. A
        snapshot is only ever removed for good.
        """
        for row in rows:
            if row.path.startswith(SNAPSHOT):
                continue
            ended = max(latest_ms, row.born + 1)  # content that ends when it begins would count as moved
            until = max(latest_ms, self._rows.expired) + max(KEEP_MS, self._kept_ms(row.path))
            self._rows.insert_ended(row.path, row.content, row.facts, row.born, ended, until)

    def evict(self, rows: Sequence[Row], room_for: str = "") -> None:
        """Blank the rows that the package `retention` has chosen, to make room or to thin them out. Their blocks become
        cache, since an undelete may be in progress elsewhere.
        """
        self._rows.update(rows, encodings.EVICT)
        sizes = {row.content.root: row.content.size_bytes for row in rows}
        self._rows.touched.add_roots(sizes)
        if rows and room_for:
            more = f" and {len(sizes) - 1:,} more" if len(sizes) > 1 else ""
            self._rows.touched.notes.append(
                f"to make room for {room_for}, {format_size(sum(sizes.values()))} left the trash early: {rows[0].path}{more}"
            )

    def release(self, rows: Sequence[Row]) -> None:
        """Release the holds on these versions. A released hold never returns."""
        current = (self._table.by_id(row.id) for row in rows if row.is_held)
        held = [row for row in current if row and row.is_held]
        self._rows.update(held, RELEASE_HOLD)
        # A released week-old version may now be evicted. Reporting its root makes files/write/old_trash.py check it again.
        self._rows.touched.add_roots(row.content.root for row in held if eviction.may_be_stale(row, self._rows.clock))

    def erase_folders(self, path: str, until_ms: int = NEVER) -> int:
        """Take the folders at and below a path that were deleted by a time out of the trash, and return how many."""
        paths = {row.path for row in deleted_folders(self._table, path) if row.ended <= until_ms}
        if paths:
            rows = (self._table.by_id(row.id) for row in ended_folders(self._table, path) if row.path in paths)
            self._rows.shorten(filter(None, rows), DAY_MS)
        return len(paths)

    def blank(self, where: str, values: Mapping[str, str]) -> int:
        """Erase the ended rows that meet a condition, release their holds, and return how many there were.

        The condition must not match a row that is blank and not held, or that row would be counted twice.
        """
        count = 0
        # Assigning `until` rewrites its index even if it stays the same, which is a third of the time.
        for held, assignments in ((f"+{LIVE_OR_HELD}", f"{BLANK}, {RELEASE_HOLD}"), ("1", BLANK)):
            some = f"{where} AND {held}"
            count += self._rows.update_where(
                f"{some} AND NOT {HIDDEN_ROW}", values, assignments, self._rows.touched.erased
            )
            count += self._rows.update_where(f"{some} AND {HIDDEN_ROW}", values, assignments)
        return count
