"""Decides whether a mount's version gets its file's name, if that version or the one at the name is unfinished.

An unfinished version (ralnode/namespace/model/mount_marks.py) never undoes another writer's change. It stays at its path
as a conflict copy instead. If its client does close the file later, the finished version takes the name as usual.
"""

from __future__ import annotations

from collections.abc import Callable

from ralnode.api import Root
from ralnode.namespace.model.conflicts import resolve_one
from ralnode.namespace.model.encodings import until_offset_ms
from ralnode.namespace.model.mount_marks import is_unfinished
from ralnode.namespace.model.rows import Row, node_of
from ralnode.namespace.write.batch import WriteBatch
from ralnode_command_mount.messages import Commit


def find_set_aside(batch: WriteBatch, path: str, is_own: Callable[[Row], bool]) -> list[Row]:
    """Return a writer's unfinished versions that have lost the name at their path."""
    shown = batch.table.shown_at(path)
    rows = (row for row in batch.table.live_at(path) if shown is None or row.twin_key != shown.twin_key)
    return [row for row in rows if is_unfinished(row) and is_own(row)]


def end_set_aside(batch: WriteBatch, rows: list[Row]) -> None:
    """End the result of `find_set_aside`, because the writer's next version continues it."""
    for row in rows:
        batch.endings.end([row], until_offset_ms(is_held=True, is_rewritten=True))
        batch.touched.add_roots(resolve_one(batch.table, row.path))


def free_name(batch: WriteBatch, path: str, own_roots: tuple[Root, ...]) -> None:
    """Take a name from the unfinished versions of other writers."""
    while (row := batch.table.shown_at(path)) and is_unfinished(row) and row.content.root not in own_roots:
        if row.path != path:  # somebody is editing a conflict copy
            return
        batch.set_aside(row)


def must_yield(batch: WriteBatch, request: Commit) -> bool:
    """Tell whether an unfinished commit would undo a change that the content at its path does not reveal."""
    if request.unfinished is None:
        return False
    opened_mark = request.unfinished.opened_mark
    if not batch.table.exists(request.path):  # it may have been deleted or moved away while it was open
        return bool(request.base) or any(row.ended > opened_mark for row in batch.table.ever_at(request.path))
    row = batch.table.shown_at(request.path)
    if row is None or not (request.unfinished.is_abandoned and request.base and row.content.root == request.base):
        return False
    # The repeated copy at another machine may have had the same content as the base.
    return row.born > opened_mark and node_of(row.id.writer) != node_of(batch.rows.next_dot.writer)
