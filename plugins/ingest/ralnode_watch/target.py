"""This module says where a watched folder's files belong in the pool, whose folders may be renamed at any time.

The namespace carries the folder's bookmark through each move (namespace/renames/bookmarks.py). So every stage reads the
`Target` in the transaction in which it uses a path. `WatchedFolder.to` and `SavedState.top_names` are copies, which
following.py brings up to date. They count only where the bookmark has no path.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from ralnode.files.ingest.file_index import NO_VERSION, IndexEntry
from ralnode.internal.system.folder_list import WatchedFolder
from ralnode.namespace.model.rows import NEVER, Kind, Row, decode_facts, split
from ralnode.namespace.model.table import Table
from ralnode.namespace.renames.bookmarks import Bookmark, read_bookmark
from ralnode.util.filenames import escape_path, escape_target, unescape_path
from ralnode.util.folders import is_below, is_within, joined, moved_path

_WHOLE_FOLDER: Final = ""
"""The bookmark's label for `Target.to`. The other labels are the keys of `top_names`."""


@dataclass(frozen=True, slots=True)
class Target:
    """The place of a watched folder in the pool at one instant."""

    to: str
    top_names: Mapping[str, str]
    move_count: int = 0
    """The number of moves since the file index was last brought up to date."""

    def bookmark(self) -> Bookmark:
        paths = {_WHOLE_FOLDER: self.to} if self.to else dict(self.top_names)
        return Bookmark(paths, self.move_count)

    def pool_path(self, path: bytes) -> str:
        """Return where a local path belongs in the pool."""
        top, slash, rest = escape_path(path).partition("/")
        return joined(self.to, self.top_names.get(top, top) + slash + rest)

    def local_paths(self, pool_path: str) -> set[bytes]:
        """Return the local paths that may belong at a path of the pool. There are none outside the target."""
        if not is_below(pool_path, self.to):
            return set()
        path = pool_path.removeprefix(self.to).lstrip("/")
        renamed = [(top, name) for top, name in self.top_names.items() if top != name]
        paths = [moved_path(path, name, top) for top, name in renamed if is_within(path, name)]
        return set(map(unescape_path, (path, *paths)))

    def with_present_version(self, table: Table, entry: IndexEntry) -> IndexEntry:
        """Return an index entry with the row that its version has become by the moves of the target."""
        if entry.version == NO_VERSION:
            return entry
        row = table.by_id(entry.version)
        if row is not None and row.ended == NEVER:
            return entry
        present = table.shown_at(place_of_version(row, self.pool_path(entry.path)))
        if present is None or not has_digest(present, entry):
            return entry
        return entry._replace(version=present.id)


def read_target(table: Table, folder: WatchedFolder, top_names: Mapping[str, str]) -> Target:
    """Return a folder's present target, given the saved copies."""
    bookmark = read_bookmark(table, folder.index_key) or Bookmark({})
    present_names = {top: bookmark.paths.get(top, name) for top, name in top_names.items()}
    return Target(bookmark.paths.get(_WHOLE_FOLDER, folder.to), present_names, bookmark.move_count)


def place_of_version(row: Row | None, pool_path: str) -> str:
    """Return the present path of the name under which a file was published. `pool_path` is where the file belongs.

    The row's name differs if the file was kept beside another, and its folder differs if the target has moved.
    """
    if row is None or not row.path:
        return pool_path
    return joined(split(pool_path)[0], split(row.path)[1])


def has_digest(row: Row, entry: IndexEntry) -> bool:
    if row.content.kind is Kind.LINK:
        return decode_facts(row.facts).target == escape_target(entry.digest)
    return row.content.kind is Kind.FILE and row.content.root == entry.digest
