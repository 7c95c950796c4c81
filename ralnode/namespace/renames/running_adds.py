"""Leads a running add or upload through the moves of its target, of the folders above it and of those inside it.

An `AddTarget` with a `mark` keeps the path that was asked for. Each change of the add calls `follow_target` anew.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from ralnode.namespace.model import spelling
from ralnode.namespace.model.add_target import AddTarget
from ralnode.namespace.model.rows import folders_above, split
from ralnode.namespace.model.table import Table, within
from ralnode.namespace.renames.heard_moves import follow_moves, mark_now
from ralnode.util.folders import is_below, is_within, joined, moved_path

if TYPE_CHECKING:
    from ralnode.namespace.renames.records import Move


def follow_target(table: Table, target: AddTarget, *, is_folder: bool = True) -> AddTarget:
    """Return a target as it is now, which follows no further. A single file follows only the folders above it."""
    if target.mark is None:
        return target
    mark = target.mark
    target = replace(target, mark=None, former_path=target.path)
    if not is_folder:
        folder, name = split(target.path)
        return replace(target, path=joined(follow_folder(table, folder, mark), name))
    asked, moves = _moves_around(table, target.path, mark)
    if not moves:
        return target
    path = follow_folder(table, target.path, mark)
    moved_folders = {}
    for old in _first_names(moves):
        new = follow_moves(table, old, moves)
        if is_below(old, asked) and new not in (old, moved_path(old, asked, path)):
            moved_folders[old.removeprefix(f"{asked}/")] = new
    # The source knows these folders by other names, so a mirror would remove all their files.
    spared = {new.removeprefix(f"{path}/") for new in moved_folders.values() if is_below(new, path)}
    return replace(target, path=path, moved_folders=moved_folders, left_out=target.left_out | spared)


def follow_folder(table: Table, folder: str, mark: int) -> str:
    """Return a folder's path after the moves since a mark. The folder may be spelled in any Unicode form."""
    stored, moves = _moves_around(table, folder, mark)
    present = follow_moves(table, stored, moves)
    return folder if present == stored else present


def has_gone(table: Table, folder: str, mark: int) -> bool:
    """Tell whether a write in a folder would create a folder again that has been deleted or moved since a mark."""
    missing = [each for each in (*folders_above(folder), folder) if each and not table.exists(each)]
    if not missing:
        return False
    where, values = within(missing[0])
    query = f"SELECT 1 FROM rows r WHERE {where} AND +r.ended > :mark LIMIT 1"
    return table.db.execute(query, {**values, "mark": mark}).fetchone() is not None


def _moves_around(table: Table, folder: str, mark: int) -> tuple[str, list[Move]]:
    """Return a folder's stored spelling, and the moves since a mark that may have carried it or a part of it."""
    moves = table.heard_moves.between(mark, mark_now(table))
    if not moves or not folder:
        return folder, []
    stored = spelling.resolve(table, folder, with_trash=True)
    places, found = {stored}, []
    for move in moves:
        if any(is_within(place, move.old) or is_within(move.old, place) for place in places):
            places.add(move.new)
            found.append(move)
    return stored, found


def _first_names(moves: Sequence[Move]) -> set[str]:
    """Return the path that each moved folder had before all these moves."""
    names: set[str] = set()
    for move in reversed(moves):
        names = {moved_path(name, move.new, move.old) if is_within(name, move.new) else name for name in names}
        names.add(move.old)
    return names
