"""Adds and removes snapshots, and passes settings on to them. Each function works within one `WriteBatch`."""

from __future__ import annotations

from typing import Final

from ralnode.api import NotFoundError, OccupiedError, RefusedError
from ralnode.api.errors import concerning
from ralnode.api.paths import path_argument
from ralnode.api.policy import PolicyChange
from ralnode.namespace.model import folders
from ralnode.namespace.model.encodings import EVICT, SNAPSHOT
from ralnode.namespace.model.rows import Content, Kind
from ralnode.namespace.model.table import Table, within
from ralnode.namespace.model.trash import ENDED
from ralnode.namespace.snapshots.catalogue import (
    Snapshot,
    all_snapshots,
    find_snapshot,
    header_facts,
    leftover_tops,
)
from ralnode.namespace.write import bulk_move
from ralnode.namespace.write.batch import WriteBatch
from ralnode.util.folders import is_below, is_within

SNAPSHOTS_MAX: Final = 1000
"""The most snapshots in a pool. Finding one by its name reads all their headers."""
_OPTIONS: Final = ("copies", "priority")
"""The settings that a snapshot takes from its folder. It needs no `keep`, and counts for no quota."""


def check_addable(table: Table, folder: str, name: str) -> None:
    """Raise NotFoundError, OccupiedError or RefusedError unless a folder can get a snapshot of this name."""
    if not table.exists(folder):
        raise NotFoundError(f"there is no folder {folder!r}. Nothing was changed")
    if table.kind_at(folder) not in (None, Kind.FOLDER, Kind.DAG):
        raise RefusedError(f"{folder} is a file, and only a folder can have a snapshot. Nothing was changed")
    existing = all_snapshots(table)
    with concerning("name"):
        if any((each.folder, each.given_name) == (folder, name) for each in existing):
            raise OccupiedError(
                f"{folder} has a snapshot called {name} already. Nothing was changed. "
                f"Choose another name, or remove it: ralnode snapshot remove {path_argument(folder)} {name}"
            )
        if table.exists(f"{folder}@{name}"):
            raise OccupiedError(f"a file or folder is called {folder}@{name}. Nothing was changed. Choose another name")
    if len(existing) >= SNAPSHOTS_MAX:
        raise RefusedError(
            f"a pool holds at most {SNAPSHOTS_MAX:,} snapshots. Nothing was changed. See: ralnode snapshot list"
        )


def add_snapshot(batch: WriteBatch, folder: str, name: str, random_id: str) -> Snapshot:
    """Copy the rows of a folder into a new snapshot. Raises what `check_addable` does."""
    table = batch.table
    check_addable(table, folder, name)
    _end_leftovers(batch)
    snapshot = Snapshot(SNAPSHOT + random_id, folder, name)
    bulk_move.list_below(table, folder)
    if not bulk_move.are_new_paths_valid(table, folder, snapshot.copied_folder):
        raise RefusedError(f"a path in {folder[:200]} is too long for a snapshot. Nothing was changed. Shorten it")

    policy = batch.policies.for_write(folder, batch.settings.rules.default_copies)
    batch.settings.set_options(snapshot.top, policy.copies, policy.priority, "")
    for path, settings in batch.policies.within(folder).items():
        if path != folder and table.exists(path) and (options := _options_among(settings)):
            batch.settings.write(snapshot.copy_of(path), options)

    batch.rows.insert_live(snapshot.top, Content(Kind.FOLDER), header_facts(folder, name))
    if own_row := table.shown_at(folder):
        batch.rows.insert_live(snapshot.copied_folder, own_row.content, own_row.facts)
    else:
        batch.rows.insert_live(snapshot.copied_folder, Content(Kind.FOLDER), folders.IMPLIED)
    batch.rows.insert_moved(folder, snapshot.copied_folder)
    batch.rows.touch_where(*within(snapshot.top))
    batch.checks.has_added = True  # the limits on the size of the table apply
    return next(each for each in all_snapshots(table) if each.top == snapshot.top)


def pass_on_options(batch: WriteBatch, path: str, change: PolicyChange) -> None:
    """Give the snapshots the copies and the priority that this change has just set for a path."""
    options = _options_among(change)
    for snapshot in all_snapshots(batch.table) if options else ():
        if is_within(snapshot.folder, path):
            wanted = batch.policies.for_write(snapshot.folder, batch.settings.rules.default_copies)
            before = batch.policies.for_write(snapshot.top, snapshot.copies)
            copies = wanted.copies if "copies" in options else before.copies
            priority = wanted.priority if "priority" in options else before.priority
            batch.settings.set_options(snapshot.top, copies, priority, "")
        elif is_below(path, snapshot.folder) and batch.table.exists(snapshot.copy_of(path)):
            batch.settings.write(snapshot.copy_of(path), options)


def _options_among(settings: PolicyChange) -> PolicyChange:
    return {name: value for name, value in settings.items() if name in _OPTIONS}


def snapshot_of(table: Table, folder: str, name: str) -> Snapshot:
    """Return the snapshot of exactly this folder with this name. Raises NotFoundError and RefusedError."""
    snapshot = find_snapshot(table, folder, name)
    if snapshot is None or snapshot.folder != folder or snapshot.part:
        raise NotFoundError(
            f"{folder[:200]!r} has no snapshot called {name[:80]!r}. Nothing was changed. See: ralnode snapshot list"
        )
    return snapshot


def remove_snapshot(batch: WriteBatch, snapshot: Snapshot) -> None:
    """End all rows of a snapshot. Its blocks become cache, since another machine may be restoring it."""
    _end_leftovers(batch)
    end_snapshot(batch, snapshot.top)
    where, values = within(snapshot.top)
    batch.rows.update_where(f"{ENDED} AND {where}", values, EVICT)


def _end_leftovers(batch: WriteBatch) -> None:
    for top in leftover_tops(batch.table):
        end_snapshot(batch, top)


def end_snapshot(batch: WriteBatch, top: str) -> None:
    """End the rows and the settings under a snapshot's hidden top-level name."""
    batch.endings.end(batch.table.live_at(top))
    batch.endings.end_below(top)
    for path, settings in batch.policies.within(top).items():
        batch.settings.write(path, dict.fromkeys(settings))
