"""Leads a writer that outlasts a restart, such as a watched folder, to the present names of its folders.

Such a writer keeps its paths in a *bookmark*. The bookmarks are in the `meta` table, and no peer gets them. They follow
the same moves as a running writer (heard_moves.py), within the transaction that brings the move. So no crash can come
between the two. A salvaged table has no bookmarks, so each owner also saves its paths elsewhere.

The owners bound the bookmarks, by removing each path that they no longer write to.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from ralnode.namespace.model.rows import check_path
from ralnode.namespace.model.table import Table
from ralnode.namespace.renames.heard_moves import follow_moves
from ralnode.namespace.renames.records import Move, is_within_any

_META_KEY: Final = "bookmarks"


@dataclass(frozen=True, slots=True)
class Bookmark:
    """The present paths of one owner's folders, by labels that the owner has chosen."""

    paths: Mapping[str, str]
    move_count: int = 0
    """The number of changes that have moved one of the folders, even if it is back by now. The owner may reset it."""


def read_bookmark(table: Table, owner: str) -> Bookmark | None:
    fields = _read_all(table).get(owner)
    return None if fields is None else Bookmark(**fields)


def write_bookmark(table: Table, owner: str, bookmark: Bookmark | None) -> None:
    """Replace an owner's bookmark. None removes it."""
    bookmarks = _read_all(table)
    if bookmark is None:
        bookmarks.pop(owner, None)
    else:
        bookmarks[owner] = {"paths": bookmark.paths, "move_count": bookmark.move_count}
    table.set_value(_META_KEY, json.dumps(bookmarks))


def move_bookmarks(table: Table, moves: Sequence[Move]) -> None:
    """Carry all bookmarks through the moves that one change has made or heard of."""
    for owner, fields in _read_all(table).items():
        bookmark = Bookmark(**fields)
        moved = bookmark_after(table, bookmark, moves)
        if moved != bookmark:
            write_bookmark(table, owner, moved)


def bookmark_after(table: Table, bookmark: Bookmark, moves: Sequence[Move]) -> Bookmark:
    """Return what some moves make of a bookmark."""
    moved_folders = {move.old for move in moves}
    moved = {
        label: _follow(table, path, moves)
        for label, path in bookmark.paths.items()
        if is_within_any(path, moved_folders)
    }
    if not moved:
        return bookmark
    return Bookmark({**bookmark.paths, **moved}, bookmark.move_count + 1)


def _follow(table: Table, path: str, moves: Sequence[Move]) -> str:
    try:
        return check_path(follow_moves(table, path, moves))
    except ValueError:  # A folder that has no rows yet can get a path that is too long.
        return path


def _read_all(table: Table) -> dict[str, dict[str, Any]]:
    bookmarks: dict[str, dict[str, Any]] = json.loads(table.value(_META_KEY, "{}"))
    return bookmarks
