"""Tells to which save a mount's version belongs. ralnode/namespace/retention/ needs that to thin out the history.

The mount calls the current version *transient* if it wrote that version itself, and no program has opened the file for
writing since. The next change then belongs to the same save.
"""

from __future__ import annotations

from collections.abc import Sequence

from ralnode.files.tree.item_rows import version_of
from ralnode.namespace.model.mount_marks import Mark, mark_of
from ralnode.namespace.model.rows import Row
from ralnode.namespace.write.batch import WriteBatch


def is_transient(current: Row | None, transient: Sequence[str]) -> bool:
    """Tell whether the current row is one that the mount has named as transient, and not another writer's."""
    return current is not None and version_of(current.id) in transient


def is_from_draft(row: Row | None, draft: int) -> bool:
    """Tell whether a commit of this draft has written a row. Its answer may have been lost, or have been an error."""
    mark = mark_of(row)
    return mark is not None and mark.draft == draft != 0


def next_mark(batch: WriteBatch, current: Row | None, transient: Sequence[str], draft: int = 0) -> Mark:
    """Return the mark for the version that follows the row `current`."""
    continued = mark_of(current) if is_transient(current, transient) else None
    return Mark(continued.save_ms if continued else batch.clock, draft)
