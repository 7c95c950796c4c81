"""Reads and restores `PATH@NAME`, which is a path as the snapshot of that name has it.

Only admins may read a snapshot. So `Reader` and `PoolTree`, which serve everybody, know nothing of such references, and
only the control socket and its commands use this module.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import NamedTuple
from unicodedata import normalize

from ralnode.api import NotFoundError, Reading, UsageError
from ralnode.api.finding import FolderSize, FoundPage, Search
from ralnode.api.past import EXAMPLE_PATHS_MAX
from ralnode.api.tree_answers import BroughtBackAnswer
from ralnode.files.tree.access import NamespaceAccess
from ralnode.files.tree.history import RENAME_ADVICE, restore_answer
from ralnode.files.tree.name_finder import find_page, make_cursor, parse_cursor
from ralnode.files.tree.replacement_guard import refuse_unreadable
from ralnode.namespace.model.folders import imported_folder_above
from ralnode.namespace.model.table import Table
from ralnode.namespace.query import totals
from ralnode.namespace.query.paged_walk import Walk
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.snapshots.catalogue import (
    ERASED,
    Snapshot,
    SnapshotFiles,
    SnapshotView,
    all_snapshots,
    files_in,
    find_snapshot,
    state_of,
)
from ralnode.namespace.snapshots.restore import effect_of, restore_snapshot
from ralnode.namespace.write.batch import WriteBatch
from ralnode.namespace.write.restore import Restored
from ralnode.protocol.snapshots import RestorePreview
from ralnode.util.folders import is_within
from ralnode.util.phrases import listed


class _Names(NamedTuple):
    """The snapshot that a reference names, if any, and those that it may have meant."""

    snapshot: Snapshot | None
    known: Sequence[str]
    """The names of all snapshots that cover the path."""
    namesakes: Sequence[str]
    """The references of the snapshots of that name, in whichever folder."""


async def find_in_snapshot(namespace: NamespaceAccess, reference: str) -> SnapshotPath | None:
    """Return what a reference names if it is `PATH@NAME`, and otherwise None. An existing path of that spelling wins.

    Raise NotFoundError if the name is neither a time nor a snapshot of the path, and a snapshot may have been meant.
    """
    reader = namespace.reader
    typed_path, at_sign, name = reference.strip("/").rpartition("@")
    if not at_sign:
        return None
    whole = await reader.resolve(reference.strip("/"), with_trash=True)
    if await namespace.read(lambda txn: txn.table.exists(whole)) or await namespace.expander.is_within(whole):
        return None
    path = await reader.resolve(typed_path.rstrip("/"), with_trash=True)
    name = normalize("NFC", name)
    snapshot, known, namesakes = await namespace.read(lambda txn: _look_up(txn.table, path, name))
    if snapshot is not None:
        return SnapshotPath(namespace, snapshot, path)
    if not (known or namesakes) or await namespace.read(lambda txn: bool(txn.deleted_last(whole))):
        return None
    with suppress(NotFoundError):
        await reader.split_time(whole)
        return None
    others = f"but there is {listed(namesakes)}" if namesakes else f"which has {listed(known)}"
    raise NotFoundError(f"{name[:80]!r} is neither a time nor a snapshot of {path[:200]!r}, {others}")


async def refuse_snapshot(namespace: NamespaceAccess, reference: str) -> None:
    """Raise UsageError for `PATH@NAME`, which the tree would reject as a mistyped name or time. Only admins may be told."""
    if found := await find_in_snapshot(namespace, reference):
        raise UsageError(
            f"{found.snapshot.reference} is a snapshot, which you can list, search, read with cat or get, and undelete. "
            "Its size: ralnode snapshot list"
        )


def _look_up(table: Table, path: str, name: str) -> _Names:
    snapshots = all_snapshots(table)
    known = [each.name for each in snapshots if is_within(path, each.folder)]
    namesakes = [each.reference for each in snapshots if each.name == name]
    return _Names(find_snapshot(table, path, name), known, namesakes)


@dataclass(frozen=True, eq=False, repr=False)
class SnapshotPath:
    """A file or folder in a snapshot. The methods raise NotFoundError if the snapshot has nothing at `path`."""

    namespace: NamespaceAccess
    snapshot: Snapshot
    path: str

    async def open(self) -> Reading:
        reader, hidden_path = self.namespace.reader, self.snapshot.copy_of(self.path)
        if imported := await self.namespace.read(lambda txn: imported_folder_above(txn.table, hidden_path)):
            folder, row = imported
            return await reader.dag(row.content.root, hidden_path[len(folder) + 1 :], self.path, searches_caches=True)
        files = await self._files()
        return await reader.open_past(files.rows, files.past)

    async def find(self, search: Search, start: str, limit: int = 1000) -> FoundPage:
        """Take one step of a search, as `PoolTree.find` does."""
        snapshot = self.snapshot
        _, position = parse_cursor(self.path, None, start)
        walk = Walk(snapshot.copy_of(self.path), position and snapshot.copy_of(position), search.depth)

        def read(txn: ReadTransaction) -> FoundPage:
            top = txn.stat(walk.top)
            if top is None or (top.row is not None and top.row.facts == ERASED):
                raise self._not_found_error("nothing that can be searched")
            page = find_page(SnapshotView(txn), top, None, walk, search, limit)
            if start:
                return page
            past = state_of(txn.table, snapshot, self.path)
            return replace(page, past=replace(past, missing_paths=past.missing_paths[:limit]))

        page = await self.namespace.read(read)
        _, _, following = page.next.partition(":")
        return FoundPage(
            self.path,
            snapshot.created_ms,
            tuple(replace(line, path=snapshot.original_of(line.path)) for line in page.entries),
            tuple(map(snapshot.original_of, page.unopened)),
            make_cursor(None, following and snapshot.original_of(following)),
            page.past,
        )

    async def folder_sizes(self, paths: Sequence[str]) -> Mapping[str, FolderSize]:
        """Return the totals that these folders have in the snapshot."""

        def read(txn: ReadTransaction) -> dict[str, FolderSize]:
            copy_of = self.snapshot.copy_of
            return {path: FolderSize(path, *totals.shown_totals(txn.table, copy_of(path))) for path in paths}

        return await self.namespace.read(read)

    async def preview(self) -> RestorePreview:
        """Say what `restore` would do."""
        files = await self._files_to_restore()
        changed, later, discarded = await self.namespace.read(lambda txn: effect_of(txn.table, files))
        trashed_count = len(set(later).difference(discarded))
        examples = tuple(discarded[:EXAMPLE_PATHS_MAX])
        return RestorePreview(self.path, len(changed), trashed_count, len(discarded), examples)

    async def restore(self, *, partial: bool, may_discard: bool) -> BroughtBackAnswer:
        """Make the path as it is in the snapshot; see `restore_snapshot`."""
        namespace = self.namespace
        unasked = await namespace.prepare_restore(self.path, partial=partial)
        files = await self._files_to_restore()
        await namespace.prepare(self.path)
        unreadable = await namespace.replacements.unreadable_among(files.rows)
        if may_discard and await namespace.read(lambda txn: bool(effect_of(txn.table, files).discarded)):
            # The present files would go for good, so all that takes their place must be readable.
            unreadable = sorted([*unreadable, *await namespace.replacements.unreadable_returning(files.rows)])

        def work(batch: WriteBatch) -> Restored:
            skipped = set(unreadable)
            return restore_snapshot(
                batch, self.snapshot, self.path, partial=partial, may_discard=may_discard, skipped=skipped
            )

        done = await namespace.change(work)
        if not done.rows:
            refuse_unreadable(unreadable)
            raise self._not_found_error("nothing that can be restored")
        await namespace.copies.confirm([row.content.root for row in done.rows if row.content.root])
        return restore_answer(self.path, done, unreadable, unasked, RENAME_ADVICE, trash_later=True)

    async def _files_to_restore(self) -> SnapshotFiles:
        await self.namespace.expander.expand_above(self.snapshot.copy_of(self.path), must_exist=True)
        return await self._files()

    async def _files(self) -> SnapshotFiles:
        files = await self.namespace.read(lambda txn: files_in(txn.table, self.snapshot, self.path))
        if self.path in files.past.missing_paths:
            raise self._not_found_error("only the name of an erased file")
        if not files.rows and not files.past.missing_count:
            raise self._not_found_error("nothing")
        return files

    def _not_found_error(self, what: str) -> NotFoundError:
        return NotFoundError(f"the snapshot {self.snapshot.reference} has {what} at {self.path[:200]!r}")
