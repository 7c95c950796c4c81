"""Moves the files that this node wrote into a folder before it heard of the folder's move; see late_changes.py."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

from ralnode.api import RalnodeError, Root
from ralnode.namespace.model.conflicts import resolve
from ralnode.namespace.model.encodings import until_offset_ms
from ralnode.namespace.model.rows import NEVER, Dot, Kind, Row, folders_above, node_of
from ralnode.namespace.model.table import within
from ralnode.namespace.renames.heard_moves import follow_moves
from ralnode.namespace.renames.records import Move, Moves
from ralnode.namespace.retention.holds import held_within
from ralnode.namespace.write.batch import WriteBatch
from ralnode.namespace.write.keep_both import free_path
from ralnode.util.phrases import counted, listed


class _LateWrite(NamedTuple):
    """A late row, with the path that it is to get."""

    row: Row
    target: str
    replaced: Sequence[Row]
    """The versions of its path that had ended here before the merge. The row may replace only one of their contents."""


def move_late_writes(batch: WriteBatch, heard: Sequence[Move], was_known: Callable[[Dot], bool]) -> set[Root]:
    """Move this node's live rows through some moves, and return the contents of the files that have moved.

    `was_known` tells whether a row was here before the merge. All rows end before the first is written again, since
    their new paths may be each other's old ones if two folders were swapped.
    """
    writes = _plan(batch, heard, was_known)
    for write in writes:
        is_held = bool(held_within(batch.table, write.row.path)) and write.row.content.kind is not Kind.FOLDER
        batch.endings.end([write.row], until_offset_ms(is_held=is_held))
    batch.touched.add_roots(resolve(batch.table, [write.row.path for write in writes]))
    with batch.checks.restoring():
        paths = [path for write in writes if (path := _write_again(batch, write))]
    if paths:
        batch.touched.notes.append(
            f"{counted(len(paths), 'file')} followed a folder that another machine had moved: {listed(paths)}"
        )
    return {write.row.content.root for write in writes if write.row.content.root}


def _plan(batch: WriteBatch, heard: Sequence[Move], was_known: Callable[[Dot], bool]) -> list[_LateWrite]:
    """List the rows that can follow, folders before their files, and log those that cannot."""
    rows = {row.id: row for move in heard for row in _own_rows(batch, move.old, was_known)}
    writes: list[_LateWrite] = []
    staying: list[str] = []
    for row in sorted(rows.values(), key=lambda row: (row.path, -row.born)):
        target = follow_moves(batch.table, row.path, heard)
        if target != row.path and _can_take_file(batch, target):
            replaced = [each for each in batch.table.ever_at(row.path) if had_ended(batch, each, was_known)]
            writes.append(_LateWrite(row, target, replaced))
        elif row.content.kind is not Kind.FOLDER and not _has_returned(row.path, heard):
            staying.append(row.path)
    if staying:
        batch.touched.notes.append(
            f"{counted(len(staying), 'file')} could not follow a folder that another machine had moved, "
            f"because the new place is gone or taken: {listed(staying)}"
        )
    needed = {folder for path in staying for folder in folders_above(path)}
    return [write for write in writes if write.row.path not in needed]


def _has_returned(path: str, heard: Sequence[Move]) -> bool:
    """Tell whether the moves have led a path back to itself."""
    return Moves(heard).carry(path, 0) == path


def _can_take_file(batch: WriteBatch, path: str) -> bool:
    try:
        batch.checks.check_name(path)
        batch.checks.check_folders_above(path)
    except RalnodeError:
        return False
    return True


def _own_rows(batch: WriteBatch, folder: str, was_known: Callable[[Dot], bool]) -> list[Row]:
    """List this node's live rows, except those that a restored node gets back. They may have known of the move."""
    me = batch.rows.next_dot.writer
    where, values = within(folder)
    return [
        row
        for row in batch.table.rows(f"{where} AND +r.ended = {NEVER}", **values)
        if row.id.writer == me or (node_of(row.id.writer) == node_of(me) and was_known(row.id))
    ]


def had_ended(batch: WriteBatch, row: Row, was_known: Callable[[Dot], bool]) -> bool:
    """Tell whether a row had ended here before the merge. Otherwise it is the other side of a conflict."""
    if row.ended == NEVER or row.is_conflict_copy:
        return False
    return any(map(was_known, changes_of(batch, row)))


def changes_of(batch: WriteBatch, row: Row) -> list[Dot]:
    """List the dots of the changes that have ended or altered a row."""
    query = "SELECT writer, number FROM changes WHERE row_writer = ? AND row_number = ?"
    changes = batch.table.db.execute(query, batch.rows.key(row)).fetchall()
    return [Dot(batch.table.writer_of(writer_id), number) for writer_id, number in changes]


def _write_again(batch: WriteBatch, write: _LateWrite) -> str:
    """Write a row that has just ended at its new path. Return the path of a file, or "" for a folder's own row."""
    table, row, target = batch.table, write.row, write.target
    batch.checks.known_folders.clear()  # an earlier file may have taken the name of a folder
    try:
        if row.content.kind is Kind.FOLDER:
            batch.put_if_unused(target, row.content, row.facts)
            return ""
        there = table.shown_at(target)
        if there is None or not any(each.has_content(there.content, there.facts) for each in write.replaced):
            target = free_path(table, target, row.content, row.facts)
        batch.put(target, row.content, row.facts, keeps=True)
    except RalnodeError:  # A merge must not fail, so the row returns to its old path, if need be as a conflict copy.
        batch.rows.insert_live(row.path, row.content, row.facts)
        batch.touched.add_roots(resolve(table, [row.path]))
        return ""
    return target
