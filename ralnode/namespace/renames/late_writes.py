"""Moves the files that this node wrote into a folder before it heard of the folder's move; see late_changes.py."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence, Set
from functools import cache
from typing import Final, NamedTuple

from ralnode.api import RalnodeError, Root
from ralnode.namespace.model.amendments import has_facts
from ralnode.namespace.model.conflicts import resolve
from ralnode.namespace.model.encodings import CONFLICT_COPY, HIDDEN_ROW, until_offset_ms
from ralnode.namespace.model.mount_marks import is_unfinished
from ralnode.namespace.model.rows import NEVER, Dot, Kind, Row, folders_above, node_of, split
from ralnode.namespace.model.table import Table, within
from ralnode.namespace.renames.heard_moves import follow_moves
from ralnode.namespace.renames.records import Move, Moves
from ralnode.namespace.retention.holds import held_within
from ralnode.namespace.write.batch import WriteBatch
from ralnode.namespace.write.keep_both import free_path
from ralnode.util.folders import is_within
from ralnode.util.phrases import counted, listed

_REPLACED: Final = f"""
    SELECT r.parent, r.name, r.root, iif(r.kind = {Kind.LINK:d}, r.facts, x''), max(r.ended) FROM rows r
    WHERE {{where}} AND +r.ended < {NEVER} AND NOT {CONFLICT_COPY} AND (+r.root != x'' OR +r.kind = {Kind.LINK:d})
    GROUP BY +r.parent, +r.name, +r.root, 4"""

type Replaced = Set[tuple[str, str, Root, bytes]]
"""The parent, name and root of some ended rows, each with the facts of a symbolic link."""


class _LateWrite(NamedTuple):
    """A late row, with the path that it is to get."""

    row: Row
    target: str
    must_yield: bool


def replaced_versions(table: Table, heard: Sequence[Move]) -> Replaced:
    """Return the versions that have ended here in some moved folders. A late file may replace only one of those at its
    own path. Call this before the merge, which ends more of them and drops those that have expired elsewhere.
    """
    return {version for move in heard for version in _replaced_within(table, move.old)}


def _replaced_within(table: Table, folder: str) -> Iterator[tuple[str, str, Root, bytes]]:
    """Yield a folder's ended versions, except those that have moved out of it and may be the file at the new path."""

    @cache
    def latest_birth_outside_ms(root: Root) -> int:
        live = table.with_root(root, f"+r.ended = {NEVER} AND NOT {HIDDEN_ROW}") if root else []
        return max((row.born for row in live if not is_within(row.path, folder)), default=0)

    where, values = within(folder)
    for parent, name, root, link_facts, ended_ms in table.db.execute(_REPLACED.format(where=where), values).fetchall():
        if latest_birth_outside_ms(root) < ended_ms:
            yield parent, name, root, link_facts


def move_late_writes(
    batch: WriteBatch, heard: Sequence[Move], replaced: Replaced, was_known: Callable[[Dot], bool]
) -> set[Root]:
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
        paths = [path for write in writes if (path := _write_again(batch, write, replaced))]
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
    moves = Moves(heard)
    for row in sorted(rows.values(), key=lambda row: (row.path, -row.born)):
        steps = list(moves.steps(row.path, 0))
        target = follow_moves(batch.table, row.path, [move for move, _ in steps])
        has_returned = moves.carry(row.path, 0) == row.path
        if target != row.path and _can_take_file(batch, target):
            must_yield = is_unfinished(row) and _has_rival(batch.table, row, [path for _, path in steps], was_known)
            writes.append(_LateWrite(row, target, must_yield))
        elif row.content.kind is not Kind.FOLDER and not has_returned:
            staying.append(row.path)
    if staying:
        batch.touched.notes.append(
            f"{counted(len(staying), 'file')} could not follow a folder that another machine had moved, "
            f"because the new place is gone or taken: {listed(staying)}"
        )
    needed = {folder for path in staying for folder in folders_above(path)}
    return [write for write in writes if write.row.path not in needed]


def _has_rival(table: Table, row: Row, paths: Sequence[str], was_known: Callable[[Dot], bool]) -> bool:
    """Tell whether the other side has done more to a row's file than to move it through these paths."""
    there = table.shown_at(paths[-1])
    if there is None:
        return row.is_conflict_copy or any(map(table.has_rows_at, paths))
    # A move keeps a file's facts, while a mount gives new ones even to equal content.
    known = (each for each in table.ever_at(row.path) if was_known(each.id))
    is_only_moved = any(
        has_facts(each, there.facts) and each.content.root in (b"", there.content.root) for each in known
    )
    return not is_only_moved and there.content != row.content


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


def _write_again(batch: WriteBatch, write: _LateWrite, replaced: Replaced) -> str:
    """Write a row that has just ended at its new path. Return the path of a file, or "" for a folder's own row."""
    table, row, target = batch.table, write.row, write.target
    batch.checks.known_folders.clear()  # an earlier file may have taken the name of a folder
    try:
        if row.content.kind is Kind.FOLDER:
            batch.put_if_unused(target, row.content, row.facts)
            return ""
        if write.must_yield:
            return batch.put_aside(target, row.content, row.facts).path
        there = table.shown_at(target)
        link_facts = there.facts if there and there.content.kind is Kind.LINK else b""
        if there is None or (*split(row.path), there.content.root, link_facts) not in replaced:
            target = free_path(table, target, row.content, row.facts)
        batch.put(target, row.content, row.facts, keeps=True)
    except RalnodeError:  # A merge must not fail, so the row returns to its old path, if need be as a conflict copy.
        batch.rows.insert_live(row.path, row.content, row.facts)
        batch.touched.add_roots(resolve(table, [row.path]))
        return ""
    return target
