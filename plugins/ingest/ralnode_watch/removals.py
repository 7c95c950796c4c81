"""This module finds the files that are in a watched folder, were stored, and have since been removed from the pool. The
watch session calls it.

The scanner cannot notice such files, because they still match the index. They are not stored again unasked, or `ralnode
rm` would undo itself. Instead they are reported until the user stores them again, excludes them or deletes them.
A removal is *accepted*, and no problem, if a user has confirmed it on the page after being told of the original.

The whole index is compared once in each session. After that, the namespace reports the paths that it changes, the session
reports the entries that it writes, and only the affected entries are compared again.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable, Sequence, Set
from functools import partial
from typing import Final

from ralnode.files.ingest.file_index import IndexEntry, Presence, split_local
from ralnode.localfs.model import DIRECTORY
from ralnode.namespace.model.rows import folders_above
from ralnode.namespace.query.queries import ReadTransaction
from ralnode_watch.comparison import Clue, Comparison, digest_of_row
from ralnode_watch.model import accepted_key
from ralnode_watch.publisher import Publisher, index_pages
from ralnode_watch.scanner import is_within_any

_PAGE_ENTRIES: Final = 2048
_NOTED_PATHS_MAX: Final = 4096
"""With more changed paths than this, the whole index is compared instead, which bounds the memory."""
_FULL_COMPARISON_SECONDS: Final = 3600.0
"""The interval between full comparisons in a pool that changes. They are needed because the namespace does not
report the expiry of its trash, which may change the successor of a moved file.
"""
_ACCEPTANCE_SECONDS: Final = 600.0
"""The time for which an acceptance waits for its deletion, which may be one of a thousand on another machine."""


class RemovalDetector:
    """Compares the index of one folder with the pool's names. It is a `Watcher` of the namespace until `close`."""

    def __init__(self, publisher: Publisher, seconds: Callable[[], float]) -> None:
        self._publisher = publisher
        self._seconds = seconds
        self._absent: set[bytes] = set()
        """The files and links that the pool does not have, as of the last `find`."""
        self._directories: set[bytes] = set()
        """The indexed directories that the pool does not have."""
        self._accepted: set[bytes] = set()
        """The absent files and links whose removal was accepted."""
        self._awaited_until: dict[bytes, float] = {}
        """The deadline of each acceptance whose deletion has not arrived yet."""
        self._dependents: dict[Clue, tuple[bytes, ...]] = {}
        """For each clue, the local paths to compare again. It has only entries that are absent from the pool or shown
        at another path. A full comparison builds it anew, and so drops the entries that have left the index.
        """
        self._changed_in_pool: set[str] = set()
        self._changed_in_index: set[bytes] = set()
        self._needs_full_comparison = True
        self._full_comparison_at = 0.0
        self._has_pool_changed = False
        """Whether the namespace has changed in any way since the last full comparison."""
        self._top_names: dict[str, str] = {}
        """The value of `SavedState.top_names` at the last full comparison."""
        publisher.node.namespace_db.watchers.add(self)

    def close(self) -> None:
        self._publisher.node.namespace_db.watchers.discard(self)

    @property
    def paths(self) -> Set[bytes]:
        """Return the files and links that were removed, as of the last `find`. Some of them may be excluded by now."""
        return self._absent - self._accepted

    @property
    def accepted_paths(self) -> Set[bytes]:
        """Return the files and links whose removal was accepted. They are not among `paths`."""
        return self._accepted

    def note_changing(self) -> None:
        """Do nothing, since `note_changed` follows."""

    def note_changed(self, paths: Set[str] | None) -> None:
        """Note that the rows at these paths of the pool have changed. None stands for any path."""
        self._has_pool_changed = True
        if paths is None or len(self._changed_in_pool) > _NOTED_PATHS_MAX:
            self._needs_full_comparison = True
        else:
            self._changed_in_pool |= paths

    def note_indexed(self, paths: Iterable[bytes]) -> None:
        """Note that the index entries at these paths were written or dropped."""
        if len(self._changed_in_index) > _NOTED_PATHS_MAX:
            self._needs_full_comparison = True
        else:
            self._changed_in_index.update(paths)

    def note_gone(self, paths: Collection[bytes]) -> None:
        """Note that these paths, and all below them, have left the disk."""
        tops = set(paths)
        self.note_indexed(path for path in self._absent | self._directories if is_within_any(path, tops))

    async def find(self) -> bool:
        """Bring `paths` up to date. Return False if there was nothing to compare."""
        now = self._seconds()
        top_names = self._publisher.saved.top_names
        lapsed = {path for path, until in self._awaited_until.items() if until <= now}
        for path in lapsed:
            del self._awaited_until[path]
        # The notes are taken before anything is read, so a change during the comparison is left for the next one.
        in_pool, self._changed_in_pool = self._changed_in_pool, set()
        in_index, self._changed_in_index = self._changed_in_index, set()
        has_new_top_name = bool(in_index) and any(
            self._top_names.get(top, top) != name for top, name in top_names.items()
        )
        is_due = self._has_pool_changed and now >= self._full_comparison_at
        if self._needs_full_comparison or has_new_top_name or is_due:
            self._needs_full_comparison = False
            self._has_pool_changed = False
            self._full_comparison_at = now + _FULL_COMPARISON_SECONDS
            self._top_names = dict(top_names)
            await self._compare_everything()
            return True
        affected = await self._paths_affected_by(in_pool)
        paths = sorted(in_index | lapsed | affected)
        comparison = Comparison(self._publisher.target_in)
        for start in range(0, len(paths), _PAGE_ENTRIES):
            await self._compare_paths(comparison, paths[start : start + _PAGE_ENTRIES])
        return bool(paths)

    async def _paths_affected_by(self, changed: set[str]) -> set[bytes]:
        """Return the local paths that a change at these paths of the pool may affect, and forget the clues that led to them."""
        if not changed:
            return set()
        target = await self._publisher.node.namespace.read(self._publisher.target_in)
        places = changed.union(*map(folders_above, changed))  # a folder may exist only through the files in it
        paths = {path for place in places for path in target.local_paths(place)}
        clues: list[Clue] = list(places)
        if self._absent:
            clues += await self._publisher.node.namespace.read(partial(_digests_at, changed))
        for clue in clues:
            paths.update(self._dependents.pop(clue, ()))
        return paths

    async def _compare_everything(self) -> None:
        publisher, index = self._publisher, self._publisher.node.file_index
        comparison = Comparison(publisher.target_in)
        absent: list[IndexEntry] = []
        self._dependents = {}
        async for page in index_pages(index, publisher.folder.index_key, publisher.disk):
            absent += await self._find_absent(comparison, page)
        digests = {each.path: each.digest for each in absent if each.kind != DIRECTORY}
        accepted: set[bytes] = set()
        async for page in index_pages(index, accepted_key(publisher.folder), publisher.disk):
            accepted |= await self._review_acceptances(page, digests)
        self._absent = set(digests)
        self._accepted = accepted
        self._directories = {each.path for each in absent if each.kind == DIRECTORY}

    async def _compare_paths(self, comparison: Comparison, paths: Sequence[bytes]) -> None:
        publisher, index = self._publisher, self._publisher.node.file_index
        keys = (publisher.folder.index_key, accepted_key(publisher.folder))
        entries, acceptances = await publisher.disk.run(lambda: [index.with_paths(key, paths).values() for key in keys])
        absent = await self._find_absent(comparison, [each for each in entries if each.presence is Presence.HERE])
        digests = {each.path: each.digest for each in absent if each.kind != DIRECTORY}
        accepted = await self._review_acceptances(acceptances, digests)
        for known in (self._absent, self._accepted, self._directories):
            known.difference_update(paths)
        self._absent.update(digests)
        self._accepted |= accepted
        self._directories.update(each.path for each in absent if each.kind == DIRECTORY)

    async def _find_absent(self, comparison: Comparison, entries: Sequence[IndexEntry]) -> list[IndexEntry]:
        """Return the entries that have no counterpart in the pool, and record what the answers depend on."""
        if not entries:
            return []
        absent, dependents = await self._publisher.node.namespace.read(partial(comparison.find_absent, entries))
        for clue, paths in dependents.items():
            self._dependents[clue] = tuple({*self._dependents.get(clue, ()), *paths})
        return absent

    async def _review_acceptances(self, acceptances: Collection[IndexEntry], absent: dict[bytes, bytes]) -> set[bytes]:
        """Return the paths of the acceptances that apply to an absent file. `absent` has those files' digests.

        An acceptance holds for one deletion. It is dropped once its file has returned to the pool, changed or gone.
        """
        accepted = {each.path for each in acceptances if absent.get(each.path) == each.digest}
        for path in accepted:
            self._awaited_until.pop(path, None)
        if outdated := {each.path for each in acceptances}.difference(accepted, self._awaited_until):
            index, key = self._publisher.node.file_index, accepted_key(self._publisher.folder)
            await self._publisher.disk.run(partial(index.update, key, removed=outdated))
        return accepted

    async def originals_of(self, pool_paths: set[str]) -> list[IndexEntry]:
        """Return the files and links that would count as removed once these paths of the pool are deleted."""
        node, folder = self._publisher.node, self._publisher.folder
        comparison = Comparison(self._publisher.target_in)
        found: dict[bytes, IndexEntry] = {}
        target = await node.namespace.read(self._publisher.target_in)
        files = await node.namespace.read(
            lambda names: [(path, digest_of_row(row)) for top in pool_paths for path, row in names.below(top)]
        )
        # The index is not read in the watcher's own thread, which may hang on its disk.
        for start in range(0, len(files), _PAGE_ENTRIES):
            page = files[start : start + _PAGE_ENTRIES]
            paths = [path for place, _ in page for path in target.local_paths(place)]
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
        self.note_indexed(each.path for each in entries)

    async def forget(self, paths: Sequence[bytes]) -> None:
        """Drop removed files and their removed directories from the index, so that the next scan finds them as new."""
        parents = {split_local(path)[0] for path in paths} & self._directories
        while above := ({split_local(path)[0] for path in parents} & self._directories) - parents:
            parents |= above
        directories = [each for each in self._directories if is_within_any(each, parents)]
        index, key = self._publisher.node.file_index, self._publisher.folder.index_key
        await self._publisher.disk.run(partial(index.update, key, removed=[*paths, *directories]))
        self._absent.difference_update(paths)
        self._directories.difference_update(directories)


def _digests_at(paths: Iterable[str], names: ReadTransaction) -> list[bytes]:
    """Return the digests of the files and links that the pool shows at these paths."""
    rows = map(names.table.shown_at, paths)
    return [digest_of_row(row) for row in rows if row is not None]
