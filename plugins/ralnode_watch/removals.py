"""This module finds the files that are in a watched folder, were stored, and have since been removed from the pool. The
watch session calls it.

The scanner cannot notice such files, because they still match the index. They are not stored again unasked, or `ralnode
rm` would undo itself. Instead they are reported until the user stores them again, excludes them or deletes them.
A removal is *accepted*, and no problem, if a user has confirmed it on the page after being told of the original.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from ralnode.api.filenames import escape_target, unescape_name
from ralnode.files.ingest.file_index import NO_VERSION, IndexEntry, Presence, split_local
from ralnode.internal.folder_list import WatchedFolder
from ralnode.localfs.model import DIRECTORY, SYMLINK
from ralnode.namespace.model.rows import Kind, Row, Writer, decode_facts, folders_above, is_within
from ralnode.namespace.model.table import Table
from ralnode.namespace.query.published import live_row_with, live_versions, may_exist, newest_links, paths_after_moves
from ralnode.namespace.query.queries import ReadTransaction
from ralnode_watch.model import SavedState, accepted_key
from ralnode_watch.publisher import Publisher
from ralnode_watch.scanner import is_within_any

_PAGE_ENTRIES: Final = 2048
_ACCEPTANCE_SECONDS: Final = 600.0
"""The time for which an acceptance waits for its deletion, which may be one of a thousand on another machine."""


class RemovalDetector:
    """Compares the index of one folder with the pool's names."""

    def __init__(self, publisher: Publisher, seconds: Callable[[], float]) -> None:
        self.paths: list[bytes] = []
        """The files and links that were removed, as of the last `find`. Some of them may be excluded by now."""
        self.accepted_paths: list[bytes] = []
        """The files and links whose removal was accepted. They are not among `paths`."""
        self._awaited_until: dict[bytes, float] = {}
        """The deadline of each acceptance whose deletion has not arrived yet."""
        self._seconds = seconds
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
        awaited = {path: until for path, until in self._awaited_until.items() if until > self._seconds()}
        has_lapsed, self._awaited_until = len(awaited) < len(self._awaited_until), awaited
        if vector == self._vector and not has_lapsed:
            return False
        read_page = partial(publisher.node.file_index.page, publisher.folder.index_key)
        comparison, after, absent = _Comparison(publisher.folder, publisher.saved), b"", list[IndexEntry]()
        while page := await publisher.disk.run(partial(read_page, after, _PAGE_ENTRIES)):
            absent += await read_names(partial(comparison.find_absent, page))
            after = page[-1].path
        removed = {each.path: each.digest for each in absent if each.kind != DIRECTORY}
        accepted = await self._accepted_among(removed)
        self.paths, self.accepted_paths = [path for path in removed if path not in accepted], sorted(accepted)
        self._directories = {each.path for each in absent if each.kind == DIRECTORY}
        self._vector = vector
        return True

    async def _accepted_among(self, removed: dict[bytes, bytes]) -> set[bytes]:
        """Return the accepted paths among the removed ones, which are given with their digests.

        An acceptance holds for one deletion. It is dropped once its file has returned to the pool, changed or gone.
        """
        index, key = self._publisher.node.file_index, accepted_key(self._publisher.folder)
        accepted, after = set[bytes](), b""
        while page := await self._publisher.disk.run(partial(index.page, key, after, _PAGE_ENTRIES)):
            accepted.update(each.path for each in page if removed.get(each.path) == each.digest)
            if outdated := {each.path for each in page}.difference(accepted, self._awaited_until):
                await self._publisher.disk.run(partial(index.update, key, removed=outdated))
            after = page[-1].path
        self._awaited_until = {path: until for path, until in self._awaited_until.items() if path not in accepted}
        return accepted

    async def originals_of(self, pool_paths: set[str]) -> list[IndexEntry]:
        """Return the files and links that would count as removed once these paths of the pool are deleted."""
        node, folder, saved = self._publisher.node, self._publisher.folder, self._publisher.saved
        comparison, found = _Comparison(folder, saved), dict[bytes, IndexEntry]()
        files = await node.namespace.read(
            lambda names: [(path, _digest_of(row)) for top in pool_paths for path, row in names.below(top)]
        )
        # The index is not read in the watcher's own thread, which may hang on its disk.
        for start in range(0, len(files), _PAGE_ENTRIES):
            page = files[start : start + _PAGE_ENTRIES]
            paths = [saved.local_path(folder, path) for path, _ in page if is_within(path, folder.to)]
            in_place = await asyncio.to_thread(node.file_index.with_paths, folder.index_key, paths)
            digests = {digest for _, digest in page if digest}
            moved = await asyncio.to_thread(node.file_index.with_digests, folder.index_key, digests)
            entries = list({*in_place.values(), *moved})
            found |= await node.namespace.read(partial(comparison.find_within, pool_paths, entries))
        return list(found.values())

    async def accept(self, entries: Sequence[IndexEntry]) -> None:
        """Record that these entries are about to be removed from the pool on purpose."""
        self._awaited_until |= {each.path: self._seconds() + _ACCEPTANCE_SECONDS for each in entries}
        await asyncio.to_thread(self._publisher.node.file_index.update, accepted_key(self._publisher.folder), entries)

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
    _newest_links: dict[str, Row] | None = field(default=None, init=False)
    """The newest live symbolic link to each target. Links have no database index, so they are read once."""

    def find_absent(self, entries: Sequence[IndexEntry], names: ReadTransaction) -> list[IndexEntry]:
        """Return the index entries that have no counterpart in the pool."""
        live = live_versions(names.table, (each.version for each in entries))
        return [each for each in entries if each.version not in live and not any(self._places(each, names.table))]

    def find_within(
        self, paths: set[str], entries: Sequence[IndexEntry], names: ReadTransaction
    ) -> dict[bytes, IndexEntry]:
        """Return, by path, the files and links on the disk that the pool has within these paths."""
        found = {}
        for entry in entries:
            if entry.kind != DIRECTORY and entry.presence is Presence.HERE:
                place = next(self._places(entry, names.table), "")
                if not paths.isdisjoint((*folders_above(place), place)):
                    found[entry.path] = entry
        return found

    def _places(self, entry: IndexEntry, table: Table) -> Iterator[str]:
        """Yield an entry's path if the pool still has it, and otherwise the later names of its content."""
        row = table.by_id(entry.version) if entry.version != NO_VERSION else None
        path = row.path if row and row.path else self.saved.pool_path(self.folder, entry.path)
        ended = row.ended if row else 0
        if may_exist(table, path):
            yield path
        elif entry.kind == DIRECTORY:
            return
        elif entry.kind == SYMLINK:
            if (link := self._newest_link(table, escape_target(entry.digest))) and link.born >= ended:
                yield link.path
        elif row is not None and row.content.root == entry.digest:
            yield from paths_after_moves(table, row)
        # The row has expired or was erased, so any later file with its content may be its successor.
        elif successor := live_row_with(table, entry.digest, ended):
            yield successor.path

    def _newest_link(self, table: Table, target: str) -> Row | None:
        if self._newest_links is None:
            self._newest_links = newest_links(table)
        return self._newest_links.get(target)


def _digest_of(row: Row) -> bytes:
    """Return the digest that the index has for a row's file or link."""
    return unescape_name(decode_facts(row.facts).target) if row.content.kind is Kind.LINK else row.content.root
