"""This module finds the files that are in a watched folder, were stored, and have since been removed from the pool. The
watch session calls it.

The scanner cannot notice such files, because they still match the index. They are not stored again unasked, or `ralnode
rm` would undo itself. Instead they are reported until the user stores them again, excludes them or deletes them.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from ralnode.api.filenames import escape_target
from ralnode.files.ingest.file_index import NO_VERSION, IndexEntry, split_local
from ralnode.internal.folder_list import WatchedFolder
from ralnode.localfs.model import DIRECTORY, SYMLINK
from ralnode.namespace.model.rows import NEVER, Dot, Kind, Row, Writer, decode_facts, folders_above
from ralnode.namespace.model.table import Table
from ralnode.namespace.query.queries import ReadTransaction
from ralnode_watch.model import SavedState
from ralnode_watch.publisher import Publisher
from ralnode_watch.scanner import is_within_any

_PAGE_ENTRIES: Final = 2048
_WITH_ROOT: Final = "r.root = :root AND r.root != x''"


class RemovalDetector:
    """Compares the index of one folder with the pool's names."""

    def __init__(self, publisher: Publisher) -> None:
        self.paths: list[bytes] = []
        """The files and links that were removed, as of the last `find`. Some of them may be excluded by now."""
        self._directories: set[bytes] = set()
        """The indexed directories that the pool does not have."""
        self._publisher = publisher
        self._vector: dict[Writer, int] | None = None

    def invalidate(self) -> None:
        """Make the next `find` compare again, because the index has changed."""
        self._vector = None

    async def find(self) -> bool:
        """Bring `paths` up to date. Return False if nothing has changed since the last call."""
        publisher, read_names = self._publisher, self._publisher.node.namespace.read
        vector = await read_names(lambda names: names.table.version_vector())
        if vector == self._vector:
            return False
        read_page = partial(publisher.node.file_index.page, publisher.folder.index_key)
        comparison, after, absent = _Comparison(publisher.folder, publisher.saved), b"", list[IndexEntry]()
        while page := await publisher.disk.run(partial(read_page, after, _PAGE_ENTRIES)):
            absent += await read_names(partial(comparison.find_absent, page))
            after = page[-1].path
        self.paths = [each.path for each in absent if each.kind != DIRECTORY]
        self._directories = {each.path for each in absent if each.kind == DIRECTORY}
        self._vector = vector
        return True

    async def forget(self, paths: Sequence[bytes]) -> None:
        """Drop removed files and their removed directories from the index, so that the next scan finds them as new."""
        parents = {split_local(path)[0] for path in paths} & self._directories
        while above := ({split_local(path)[0] for path in parents} & self._directories) - parents:
            parents |= above
        directories = [each for each in self._directories if is_within_any(each, parents)]
        index, key = self._publisher.node.file_index, self._publisher.folder.index_key
        await self._publisher.disk.run(partial(index.update, key, removed=[*paths, *directories]))
        self.paths = []
        self.invalidate()


@dataclass(slots=True)
class _Comparison:
    """One pass over the index. A file that was moved or edited in the pool does not count as removed."""

    folder: WatchedFolder
    saved: SavedState
    _link_dates: dict[str, int] | None = field(default=None, init=False)
    """The time of the newest live symbolic link to each target. Links have no database index, so they are read once."""

    def find_absent(self, entries: Sequence[IndexEntry], names: ReadTransaction) -> list[IndexEntry]:
        """Return the index entries that have no counterpart in the pool."""
        live = _live_versions(names.table, entries)
        return [each for each in entries if each.version not in live and not self._is_in_pool(each, names.table)]

    def _is_in_pool(self, entry: IndexEntry, table: Table) -> bool:
        """Tell whether the pool still has an entry's path, or has its content under a later name."""
        row = table.by_id(entry.version) if entry.version != NO_VERSION else None
        path = row.path if row and row.path else self.saved.pool_path(self.folder, entry.path)
        if table.exists(path) or any(table.kind_at(each) is Kind.DAG for each in folders_above(path)):
            return True
        if entry.kind == DIRECTORY:
            return False
        ended = row.ended if row else 0
        if entry.kind == SYMLINK:
            return self._newest_link(table, escape_target(entry.digest)) >= ended
        if row is not None and row.content.root == entry.digest:
            return _has_moved(table, row)
        # The row has expired or was erased, so any later file with its content may be its successor.
        where = f"{_WITH_ROOT} AND +r.ended = {NEVER} AND +r.born >= :ended LIMIT 1"
        return bool(list(table.rows(where, root=entry.digest, ended=ended)))

    def _newest_link(self, table: Table, target: str) -> int:
        if self._link_dates is None:
            links = table.rows(f"r.kind = {Kind.LINK:d} AND r.ended = {NEVER} ORDER BY r.born")
            self._link_dates = {decode_facts(row.facts).target: row.born for row in links}
        return self._link_dates.get(target, -1)


def _live_versions(table: Table, entries: Sequence[IndexEntry]) -> set[Dot]:
    """Return the entries' published versions whose rows are still live."""
    numbers: dict[Writer, list[int]] = {}
    for version in (each.version for each in entries if each.version != NO_VERSION):
        numbers.setdefault(version.writer, []).append(version.number)
    query = (
        "SELECT r.number FROM writers w CROSS JOIN rows r ON r.writer = w.id "  # noqa: S608 - constants
        f"WHERE w.writer = ? AND r.ended = {NEVER} AND r.number IN "
    )
    return {
        Dot(writer, number)
        for writer, of_writer in numbers.items()
        for (number,) in table.db.execute(f"{query}({','.join('?' * len(of_writer))})", (writer, *of_writer))
    }


def _has_moved(table: Table, row: Row) -> bool:
    """Tell whether an ended row goes on under another name. A move ends one row in the instant that it writes the next."""
    instants, followed = [row.ended], {row.ended}
    while instants:
        for each in table.rows(f"{_WITH_ROOT} AND +r.born = :born", root=row.content.root, born=instants.pop()):
            if each.ended == NEVER or table.exists(each.path):
                return True
            if each.ended not in followed:
                followed.add(each.ended)
                instants.append(each.ended)
    return False
