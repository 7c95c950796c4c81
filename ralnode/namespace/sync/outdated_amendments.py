"""Ends the amendments (model/amendments.py) whose file was concurrently edited, moved or deleted.

A new amendment in a delta is *outdated* if this node has seen all its origins, but no longer has its content at its
path. An amendment never takes content from a path, so something else has done that. The test needs no ended row, and
therefore holds after thinning and with an empty trash. Concurrent amendments leave the content in place, and are twins.

Every node that hears of the removal first settles the matter in the merge that brings the amendment, so that node never
shows the amendment. The settlement is an ordinary change, which the other nodes merely follow.
It gives the amendment the end that the removed version had, so several nodes may settle at once, and the trash lists
one deletion or none, as it would without the amendment.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from ralnode.namespace.integrity import repair_state
from ralnode.namespace.model.amendments import origins_of
from ralnode.namespace.model.encodings import BLANK, end_earlier, until_offset_ms
from ralnode.namespace.model.rows import NEVER, Kind, Row
from ralnode.namespace.write.batch import WriteBatch
from ralnode.vectors.version_vector import VersionVector


class _Outdated(NamedTuple):
    """An outdated amendment, and the state of its path before the merge."""

    row: Row
    removed: Row | None
    """The last version with the amendment's origins, or None if it has expired."""
    had_successor: bool


class OutdatedAmendments:
    """The outdated amendments of one merge. Create this before the merge changes anything, and call `settle` after it."""

    def __init__(self, batch: WriteBatch, vector: VersionVector, coming: Iterable[Row]) -> None:
        self._batch = batch
        self._table = batch.table
        self._vector = vector
        self._outdated: list[_Outdated] = []
        self._link_paths: set[str] = set()
        may_lack_rows = repair_state.has_gaps(self._table) or self._table.value(repair_state.WANTED)
        if vector and not may_lack_rows:
            for row in coming:
                if row.ended == NEVER and not self._vector.has_seen(row.id):
                    self._examine(row)

    def _examine(self, row: Row) -> None:
        origins = origins_of(row)
        if not (origins and all(map(self._vector.has_seen, origins))):
            return
        if row.content.kind is Kind.LINK:
            self._link_paths.add(row.path)
        live = self._table.live_at(row.path)
        if self._is_filled_folder(row) or any(each.has_content(row.content, row.facts) for each in live):
            return
        versions = [*filter(None, map(self._table.by_id, origins)), *self._related_amendments(row)]
        removed = max(versions, key=lambda each: (each.ended, each.born), default=None)
        if removed is None or 0 < removed.ended < NEVER:
            self._outdated.append(_Outdated(row, removed, bool(live)))

    def _is_filled_folder(self, row: Row) -> bool:
        return row.content.kind is Kind.FOLDER and self._table.has_below(row.path)

    def _related_amendments(self, row: Row) -> list[Row]:
        """Return the amendments at a row's path that have no other origins than that row."""
        origins = origins_of(row)
        return [each for each in self._table.ever_at(row.path) if set() < origins_of(each) <= origins]

    def settle(self) -> None:
        """End the outdated amendments. The caller resolves the names at their paths."""
        deepest_first = sorted(self._outdated, key=lambda each: each.row.path, reverse=True)
        paths = [each.row.path for each in deepest_first if self._settle(*each)]
        if paths:
            more = f" and {len(paths) - 1:,} more" if len(paths) > 1 else ""
            self._batch.touched.notes.append(
                f"a change of attributes gave way to an edit, move or deletion on another machine: {paths[0]}{more}"
            )
        for path in sorted(self._link_paths):
            self._keep_latest_link(path)

    def _settle(self, row: Row, removed: Row | None, had_successor: bool) -> bool:
        """End one amendment, unless the rest of the delta speaks against that. Tell whether it was ended."""
        related = self._related_amendments(row)
        if row not in related or self._is_filled_folder(row):  # the folder's mode guards the files that are new in it
            return False
        if had_successor and all(each in related for each in self._table.live_at(row.path)):
            return False  # somebody may have seen both versions, and deleted the other one
        if removed is None:
            self._batch.rows.drop([self._batch.rows.key(row)])
            self._batch.rows.announce_drops()
            return True
        if any(each.born == removed.ended for each in related):
            return False  # an amendment replaced that version, and a damaged table has lost it
        self._end_like(removed, row, [each for each in related if removed.ended < each.ended < NEVER])
        if row.content.root and not (removed.content.root or removed.was_evicted):  # its blocks are being deleted
            self._batch.rows.update([each for each in related if each == row or each.ended != NEVER], BLANK)
            self._batch.touched.erased.add(row.content.root)
        return True

    def _end_like(self, removed: Row, row: Row, earlier: list[Row]) -> None:
        """End a live amendment, and the `earlier` ones that outlasted a removed version, when that version ended."""
        self._batch.endings.end([row], until_offset_ms(is_held=removed.is_held, is_rewritten=removed.was_rewritten))
        self._batch.rows.update([row, *earlier], end_earlier(removed.ended))

    def _keep_latest_link(self, path: str) -> None:
        """End all but the latest amendment of a symbolic link. Links with different facts are no twins, so the others
        would become conflict copies.
        """
        live = sorted(filter(origins_of, self._table.live_at(path)), key=lambda row: (row.born, row.id))
        self._batch.endings.end([row for row in live[:-1] if origins_of(row) == origins_of(live[-1])])
