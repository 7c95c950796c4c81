"""Leads a mount's changes to the present name of a folder that was renamed elsewhere. They would otherwise bring the old
folder back.

A file that is open for writing has an `Anchor` (client/anchors.py), and follows every move that a running writer may
follow. It never leaves the mounted folder, but follows that folder itself.

The other changes of a mount for SMB follow only a move that took the share's rights along, since their authors have no
access to the old name any more. That ends once the old name is in use again. A deletion never follows, and so fails.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import cast

from ralnode.api.paths import check_path
from ralnode.namespace.model.rows import split
from ralnode.namespace.model.table import Table
from ralnode.namespace.query import by_path
from ralnode.namespace.renames.heard_moves import follow_moves, mark_now
from ralnode.namespace.renames.present_names import follow
from ralnode.namespace.renames.records import Followers, Move, moves_in
from ralnode.util.folders import is_within, joined, moved_path
from ralnode_command_mount.messages import Anchor, Commit, Locate, Located, Make, Rename, Reserve, SetAttributes

type Change = Commit | Reserve | SetAttributes | Make | Rename
"""The requests that follow a rename."""


@dataclass(frozen=True, slots=True)
class RenameFollower:
    """Follows the renames for one connection. Paths are those of the pool."""

    folder: str = ""
    """The mounted folder."""
    followers_min: Followers | None = None
    """For SMB, the grantees that a move must take along so that the share's rights have moved."""
    connected_mark: int = 0
    """The mark of the greeting. An earlier move must not count, since a new share may have the old name."""

    def locate(self, table: Table, request: Locate) -> Located:
        path, anchor = self._place(table, request.path, request.anchor)
        is_displaced = path != request.path and table.exists(split(request.path)[0])
        return Located(anchor, is_displaced)

    def present_path(self, table: Table, file: Locate) -> str:
        """Return the path to which the changes of an open file go."""
        return self._place(table, file.path, file.anchor)[0]

    def may_concern(self, request: Change) -> bool:
        """Tell whether `follow` may change a request."""
        has_anchor = isinstance(request, Commit | Reserve | SetAttributes) and request.anchor is not None
        return has_anchor or self.followers_min is not None

    def follow[T: Change](self, table: Table, request: T) -> T:
        """Return a request with the present names of the folders in its paths."""
        return cast("T", self._follow(table, request)) if self.may_concern(request) else request

    def _follow(self, table: Table, request: Change) -> Change:
        if isinstance(request, Commit | Reserve | SetAttributes):
            path, anchor = self._place(table, request.path, request.anchor)
            return replace(request, path=path, anchor=anchor if request.anchor else None)
        request = replace(request, path=self._place(table, request.path)[0])
        if isinstance(request, Rename):
            new_path = self._place(table, request.new_path)[0]
            if new_path != request.new_path:  # the program could not see what is there
                return replace(request, new_path=new_path, may_replace=False)
        return request

    def _place(self, table: Table, path: str, anchor: Anchor | None = None) -> tuple[str, Anchor]:
        """Return the present path of an entry, and its anchor as of now."""
        folder, name = split(path)
        if anchor is not None and self._is_own_top(table, anchor.top):
            top = follow(table, anchor.top, anchor.mark)
            stored = _inside(anchor.top, anchor.folder)
            moved = follow(table, stored, anchor.mark)
            staying = _inside(top, anchor.folder)
        else:
            moves = self._moves_with_rights(table, folder)
            top = follow_moves(table, self.folder, moves)
            moved = follow_moves(table, folder, moves)
            staying = moved
        for each in (moved, staying):
            if is_within(each, top) and _is_possible(joined(each, name)):
                return joined(each, name), Anchor(top, _relative(each, top), mark_now(table))
        return path, Anchor(self.folder, _relative(folder, self.folder), mark_now(table))

    def _is_own_top(self, table: Table, top: str) -> bool:
        """Tell whether the mounted folder may have been renamed to `top`. The records tell that also after a restart."""
        if top == self.folder:
            return True
        return self.folder in moves_in(table).names_of(top)

    def _moves_with_rights(self, table: Table, folder: str) -> list[Move]:
        """List the moves that a change in a folder follows without an anchor."""
        if self.followers_min is None:
            return []
        moves = []
        for move in table.heard_moves.between(self.connected_mark, mark_now(table)):
            if is_within(folder, move.old) and move.followers >= self.followers_min and not _is_used_again(table, move):
                moves.append(move)
                folder = moved_path(folder, move.old, move.new)
        return moves


def _is_used_again(table: Table, move: Move) -> bool:
    """Tell whether a move's old name has a newer live row. It may then stand for another folder, with other readers."""
    return table.exists(move.old) and by_path.has_live_row_since(table, move.old, move.time_ms)


def _inside(top: str, folder: str) -> str:
    return joined(top, folder) if folder else top


def _relative(folder: str, top: str) -> str:
    return folder.removeprefix(top).removeprefix("/")


def _is_possible(path: str) -> bool:
    try:
        check_path(path)
    except ValueError:
        return False
    return True
