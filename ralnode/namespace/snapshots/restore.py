"""Restores a part of a snapshot within one `WriteBatch`, and says beforehand what that would do to the present files."""

from __future__ import annotations

from collections.abc import Sequence, Set
from dataclasses import replace
from typing import NamedTuple

from ralnode.api import RefusedError
from ralnode.namespace.model.policy import Policies
from ralnode.namespace.model.rows import Kind
from ralnode.namespace.model.table import Table
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.snapshots.catalogue import Snapshot, SnapshotFiles, files_in
from ralnode.namespace.write.batch import WriteBatch
from ralnode.namespace.write.restore import Restored, restore_rows
from ralnode.util.phrases import counted, listed


class Effect(NamedTuple):
    """The paths of the present files that a restore would affect, each list in order."""

    changed: Sequence[str]
    later: Sequence[str]
    """The files that the snapshot does not have."""
    discarded: Sequence[str]
    """The changed and later files whose `keep` is 0, so that their present content would go for good."""


def effect_of(table: Table, files: SnapshotFiles) -> Effect:
    """Compare a part of a snapshot with the present files at its path."""
    wanted = {row.path: row for row in files.rows}
    erased = set(files.past.missing_paths)
    policies = Policies(table)
    changed, later, discarded = list[str](), list[str](), list[str]()
    for path, row in sorted(ReadTransaction(table).below(files.past.path), key=lambda each: each[0]):
        earlier = wanted.get(path)
        is_same = earlier is not None and row.has_content(earlier.content, earlier.facts)
        if row.content.kind is Kind.FOLDER or is_same or path in erased:
            continue
        (changed if earlier else later).append(path)
        if not policies.at(row.path).keep_seconds:
            discarded.append(path)
    return Effect(changed, later, discarded)


def restore_snapshot(
    batch: WriteBatch, snapshot: Snapshot, path: str, *, partial: bool, may_discard: bool, skipped: Set[str]
) -> Restored:
    """Make a path as it is in a snapshot, and move the later files to the trash. Raises what `restore_rows` does.

    Without `may_discard`, raises RefusedError if the present content of a file would go for good.
    """
    files = files_in(batch.table, snapshot, path)
    discarded = effect_of(batch.table, files).discarded
    if discarded and not may_discard:
        raise RefusedError(
            f"the present content of {counted(len(discarded), 'file')} would go for good, because the keep is 0: "
            f"{listed(discarded)}. Nothing was changed. Add another snapshot first, or confirm the loss"
        )
    done = restore_rows(
        batch, files.rows, files.past, trash_later=True, partial=partial, skipped=skipped, may_discard=True
    )
    removed = set(done.trashed)
    return replace(
        done, trashed=sorted(removed.difference(discarded)), discarded=sorted(removed.intersection(discarded))
    )
