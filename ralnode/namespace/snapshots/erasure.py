"""Follows `rm --now` into the snapshots. Each function works within one `WriteBatch`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from ralnode.api import NotFoundError
from ralnode.namespace.model.encodings import BLANK, SNAPSHOT_ROW
from ralnode.namespace.model.rows import NEVER, Content, Kind, Row
from ralnode.namespace.model.table import Table, within
from ralnode.namespace.model.trash import ENDED
from ralnode.namespace.query.by_content import ShownFile
from ralnode.namespace.snapshots.catalogue import (
    ERASED,
    Snapshot,
    all_snapshots,
    copies_within,
    snapshots_holding,
    with_references,
    with_renamed_part,
)
from ralnode.namespace.snapshots.changes import end_snapshot
from ralnode.namespace.write.batch import WriteBatch
from ralnode.util.folders import is_within, joined

_EXAMPLES_MAX: Final = 3


class Erasure(NamedTuple):
    """What an erase has done to the snapshots."""

    removed: Sequence[Snapshot] = ()
    """The snapshots that went with their folder."""
    changed: Sequence[Snapshot] = ()
    """The snapshots that have lost files."""
    file_count: int = 0
    size_bytes: int = 0
    remaining: Sequence[str] = ()
    """The first few `PATH@NAME` under which snapshots still have an erased content."""


def snapshots_reached(batch: WriteBatch, path: str) -> list[Snapshot]:
    """List the snapshots from which `erase_everywhere` would take something. No row is changed."""
    table = batch.table
    with suppress(NotFoundError):
        batch.choose_to_erase(path)
    former_roots = _former_roots(table)
    holding = snapshots_holding(table, path)
    return [
        each
        for each in _snapshots_for(table, path)
        if each in holding or any(_copies_under_former_names(table, each, former_roots))
    ]


def _snapshots_for(table: Table, path: str) -> list[Snapshot]:
    """List the snapshots, under the names by which an erase of a path judges them.

    A folder may have been set aside, and restored under its first name. Erasing it must then leave the snapshot, which
    belongs to the restored folder too.
    """
    found = []
    for snapshot in all_snapshots(table):
        is_set_aside = (
            snapshot.first_folder and table.exists(snapshot.first_folder) and is_within(snapshot.folder, path)
        )
        found.append(snapshot.under_first_name() if is_set_aside else snapshot)
    return found


def erase_everywhere(batch: WriteBatch, path: str) -> Erasure:
    """Do what `WriteBatch.erase` does, and erase the path in the snapshots too. It may exist only there."""
    try:
        batch.erase(path)
    except NotFoundError:
        if not snapshots_holding(batch.table, path):
            raise
    return erase_in_snapshots(batch, path)


def erase_in_snapshots(batch: WriteBatch, path: str, made_before_ms: int = NEVER) -> Erasure:
    """Follow an erase of a path, whose rows are still listed in `chosen`, into the snapshots from before a time.

    The copies at and below the path go. So do the copies that a file left under a former name, as far as the trash
    still shows that move. A copy stays if its name is in use. A snapshot goes whole if its folder has gone.
    """
    table = batch.table
    snapshots = [each for each in _snapshots_for(table, path) if each.created_ms < made_before_ms]
    former_roots = _former_roots(table) if snapshots else {}
    removed, changed = list[Snapshot](), list[Snapshot]()
    paths, sizes = set[str](), dict[bytes, int]()
    for snapshot in snapshots:
        rows = _copies_to_erase(table, snapshot, path, former_roots)
        if not rows:
            continue
        files = [row for row in rows if row.content.kind is not Kind.FOLDER]
        paths.update(snapshot.original_of(row.path) for row in files)
        sizes.update((row.content.root, row.content.size_bytes) for row in files)
        if is_within(snapshot.folder, path) and not table.exists(snapshot.folder):
            end_snapshot(batch, snapshot.top)
            removed.append(snapshot)
        else:
            batch.endings.end([twin for row in rows for twin in table.live_at(row.path)])
            batch.rows.insert_all_live((row.path, Content(Kind.FOLDER), ERASED) for row in files)
            changed.append(snapshot)
        where, values = within(snapshot.top)
        batch.rows.update_where(f"{ENDED} AND {where}", values, BLANK, batch.touched.erased)
    return Erasure(removed, changed, len(paths), sum(sizes.values()), _find_remaining(table))


def _former_roots(table: Table) -> dict[str, set[bytes]]:
    """Return the contents that the erased files had before their moves, by their paths of that time.

    Their still earlier versions are left out, since only a short pause may link those to the file.
    """
    query = (
        "SELECT r.parent, r.name, c.root FROM chosen c "
        "CROSS JOIN rows r ON r.writer = c.writer AND r.number = c.number "
        "WHERE c.step > 0 AND c.root IN (SELECT root FROM chosen WHERE step = 0)"
    )
    found: dict[str, set[bytes]] = {}
    for parent, name, root in table.db.execute(query):
        found.setdefault(joined(parent, name), set()).add(root)
    return found


def _copies_to_erase(table: Table, snapshot: Snapshot, path: str, former_roots: dict[str, set[bytes]]) -> list[Row]:
    rows = {row.path: row for row in _copies_under_former_names(table, snapshot, former_roots)}
    part = with_renamed_part(table, snapshot, path)
    for row in copies_within(table, part, path) if snapshot.overlaps(path) else ():
        if row.facts != ERASED and not table.exists(snapshot.original_of(row.path)):
            rows[row.path] = row
    return list(rows.values())


def _copies_under_former_names(table: Table, snapshot: Snapshot, former_roots: dict[str, set[bytes]]) -> Iterator[Row]:
    for former_path, roots in former_roots.items():
        for named in {snapshot, snapshot.under_first_name()}:
            copy = table.shown_at(named.copy_of(former_path)) if is_within(former_path, named.folder) else None
            if copy is not None and copy.content.root in roots and not table.exists(former_path):
                yield copy


def _find_remaining(table: Table) -> list[str]:
    if not all_snapshots(table):
        return []
    query = (
        "SELECT r.parent, r.name, r.root, r.size FROM (SELECT DISTINCT root FROM chosen) c "
        "CROSS JOIN rows r INDEXED BY by_root ON r.root = c.root AND r.root != x'' "
        f"WHERE {SNAPSHOT_ROW} AND r.size > 0 LIMIT {_EXAMPLES_MAX}"
    )
    files = [ShownFile(joined(parent, name), root, size, False) for parent, name, root, size in table.db.execute(query)]
    return sorted(file.path for file in with_references(table, files))
