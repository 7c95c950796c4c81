"""Remembers what this machine has added from the same source to the same destination, using the file index
(file_index.py).

The index answers two questions:

1. Which files are unchanged, and need not be read again? `Ingest` asks `content` before it reads a file, and `release`
   before `add --move` deletes an original.
2. Which files are *newcomers*? A newcomer only shares its name with an older file, and so must not replace it.
   publish.py calls `compare` and `newcomers` before the commit, and `record` after it.

A file with the lineage of its entry (localfs/file_identity.py) is normally an edit. It is a newcomer in three cases:

- The lineage has been *ended*, because the earlier file was released for deletion or stored under another name.
- Its directory is *refilled*: all of its files have been replaced by others, as on a camera's card.
- It is on a FAT disk, and has the stamp of its entry but other content.

A directory is *settled* if each of its entries belongs to an unchanged file, and no lineage in it has ended. Its entries
are not read again after the first question, since they describe no newcomer and need no update.
"""

from __future__ import annotations

import asyncio
import json
import logging
import time
from array import array
from bisect import bisect_left
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Sequence
from functools import partial
from itertools import batched, chain, dropwhile
from typing import Any, Final, NamedTuple

import numpy as np

from ralnode.api import LocalError, Root
from ralnode.files.ingest.file_index import FileIndex, IndexEntry, split_local
from ralnode.files.ingest.model import Added, AddOptions
from ralnode.localfs.file_identity import is_coarse
from ralnode.localfs.model import DIRECTORY, FILE, IngestedFile, Item
from ralnode.namespace.model.add_target import AddOutcome, AddTarget
from ralnode.namespace.model.rows import NEVER, Content
from ralnode.namespace.query.published import live_row_with_content
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.service.database import NamespaceDb
from ralnode.util.filenames import escape_path
from ralnode.util.folders import is_below

_log = logging.getLogger(__name__)
KEY_PREFIX: Final = "add:"
_UNUSED_SECONDS_MAX: Final = 400 * 86_400
"""The time after which an unused source is forgotten. A yearly add still finds its entries."""
_CACHED_ENTRIES_MAX: Final = 4096
"""The most cached entries, apart from those of the folders that the client is working in. A client asks about 256
entries ahead of those that it sends.
"""
_FOLDER_WEIGHT: Final = 12
"""The number of entries that a cached folder counts for by itself."""
_LOOKUP_ENTRIES: Final = 900


class _StoredFile(NamedTuple):
    """An indexed file whose content is live and complete in the pool."""

    entry: IndexEntry
    content: Content


class PreviousAdds:
    """The index of one source and destination."""

    def __init__(
        self,
        index: FileIndex,
        namespace_db: NamespaceDb,
        whole: Callable[[Iterable[Root]], Awaitable[set[Root]]],
        options: AddOptions,
    ) -> None:
        """Create the index for these options. `whole` returns the contents of which every leaf has a replica on some
        machine.
        """
        self._index = index
        self._namespace_db = namespace_db
        self._whole = whole
        self._profile = options.profile.tag
        source_path = options.origin.partition(":/")[2]
        self._key = KEY_PREFIX + json.dumps([source_path, options.target.path])
        self._cached_folders: dict[bytes, dict[bytes, _StoredFile]] = {}
        """The stored files of the folders that `content` was asked about, oldest folder first."""
        self._expected_folders: list[bytes] = []
        """The folders of the files that `expect` was last given, in order."""
        self._refilled: set[bytes] = set()
        """The refilled directories that `compare` has found."""
        self._is_settled: dict[bytes, bool] = {}
        """Whether `compare` has found a directory settled, for each directory of the index."""
        self._earlier_state: dict[str, Any] = {}
        """The state that `compare` has found in the index. It is empty if this source was not added before."""
        self._recorded_hashes = array("q")
        """The hashes of the paths that this add has recorded. The paths themselves would take too much memory."""

    # --- which files are unchanged ------------------------------------------------------------------------------------

    def has_record(self) -> bool:
        """Tell whether this source was added to this destination before. This blocks."""
        try:
            return bool(self._index.state(self._key))
        except LocalError:  # `record` reports it
            return False

    def expect(self, items: Iterable[Item]) -> None:
        """Announce the next calls of `content`, so that their folders share one round of requests to the peers."""
        self._expected_folders = list(dict.fromkeys(map(_parent_of, items)))

    async def content(self, item: Item) -> Content | None:
        """Return a file's content in the pool if the file is unchanged, and the content is live and complete. Return
        None if the file must be read.
        """
        if item.kind != FILE or not item.stamp.has_ctime or not item.lineage:
            return None
        parent = _parent_of(item)
        if parent not in self._cached_folders:
            await self._load_folders(parent)
        return _content_if_unchanged(item, self._cached_folders[parent])

    async def _load_folders(self, first: bytes) -> None:
        """Put a folder into the cache, together with some of those that are expected after it."""
        following = dropwhile(first.__ne__, self._expected_folders)
        folders = dict.fromkeys([first, *(each for each in following if each not in self._cached_folders)])
        entries = await asyncio.to_thread(self._usable_entries_in, folders)
        files = await self._find_stored(list(chain.from_iterable(entries.values())))
        self._trim_cache(first)
        for folder, inner in entries.items():
            self._cached_folders[folder] = {entry.path: files[entry.path] for entry in inner if entry.path in files}

    async def contents(self, items: Sequence[Item]) -> list[Content | None]:
        """Return each file's content in the pool, or None if the file has changed or its content is not live and
        complete. This bypasses the cache of folders. Raise LocalError if the index fails.
        """
        entries = await self._look_up(items)
        files = await self._find_stored(entries)
        return [_content_if_unchanged(item, files) for item in items]

    async def release(self, items: Sequence[Item]) -> list[bool]:
        """Tell for each file whether its original may be deleted, and record that a later file of that name is a
        newcomer.

        An original may be deleted if `contents` finds its content. Raise LocalError if the index fails.
        """
        contents = await self.contents(items)
        entries = await self._look_up(items)
        released = [entry.with_ended_lineage() for entry in entries]
        await asyncio.to_thread(self._index.update, self._key, released)
        return [content is not None for content in contents]

    async def _look_up(self, items: Sequence[Item]) -> list[IndexEntry]:
        paths = [_index_path(item) for item in items]
        entries = await asyncio.to_thread(self._index.with_paths, self._key, paths)
        return list(entries.values())

    def _usable_entries_in(self, folders: Collection[bytes]) -> dict[bytes, list[IndexEntry]]:
        """Return the entries of the first folders, until there are enough for one lookup. The folders are empty if their
        files were hashed with another profile. This blocks.
        """
        found: dict[bytes, list[IndexEntry]] = {}
        weight = 0
        try:
            if self._index.state(self._key).get("profile") == self._profile:
                for folder in folders:
                    found[folder] = list(self._index.children(self._key, folder).values())
                    weight += _FOLDER_WEIGHT + len(found[folder])
                    if weight >= _LOOKUP_ENTRIES:
                        break
        except LocalError:  # `record` reports it
            pass
        return found or {folder: [] for folder in folders}

    async def _find_stored(self, entries: Sequence[IndexEntry]) -> dict[bytes, _StoredFile]:
        """Return the entries whose content is live and complete in the pool, by path."""
        if not entries:
            return {}
        roots = {entry.digest for entry in entries}
        live = await self._namespace_db.read(partial(_live_contents, roots=roots))
        if not live:
            return {}
        whole = await self._whole(live)
        return {entry.path: _StoredFile(entry, live[entry.digest]) for entry in entries if entry.digest in whole}

    def _trim_cache(self, parent: bytes) -> None:
        """Evict the oldest folders from the cache. Keep the folders above `parent` and the most recent other folder,
        which the client may still be sending.
        """
        others = [each for each in self._cached_folders if each and not is_below(parent, each)]
        evictable = others[:-1]
        weight = sum(_FOLDER_WEIGHT + len(self._cached_folders[folder]) for folder in evictable)
        for folder in evictable:
            if weight <= _CACHED_ENTRIES_MAX:
                return
            evicted = self._cached_folders.pop(folder)
            weight -= _FOLDER_WEIGHT + len(evicted)

    # --- which files are newcomers ------------------------------------------------------------------------------------

    def compare(self, added: Added) -> None:
        """Compare the whole add with the index, in preparation for `newcomers` and `record`. This blocks."""
        self._refilled = set()
        self._is_settled = {}
        self._recorded_hashes = array("q")
        try:
            self._earlier_state = self._index.state(self._key)
            if self._was_added_before:
                self._compare_folders(added)
        except LocalError:
            self._earlier_state = {}
            self._is_settled = {}

    def _compare_folders(self, added: Added) -> None:
        """Find the settled and the refilled directories, in one pass over the add."""
        unchanged_counts = Counter[bytes]()
        with_survivor = set()
        for page in batched(added.files, _LOOKUP_ENTRIES, strict=False):
            survivors = [file.item for file in page if file.unchanged]
            unchanged_counts.update(map(_parent_of, survivors))
            for file, entry in self._with_entries(file for file in page if not file.unchanged):
                is_same_inode = file.item.stamp.inode == entry.stamp.inode
                is_born_later = file.item.birth_ns > entry.stamp.ctime_ns  # a new file may reuse an inode
                if entry.kind == FILE and is_same_inode and not is_born_later:
                    survivors.append(file.item)
            for parent, name in map(split_local, map(_index_path, survivors)):
                with_survivor.add((parent, True))  # any survivor shows that the dot files were merely saved
                with_survivor.add((parent, name.startswith(b".")))
        for parent, count, has_mark in self._index.count_children(self._key):
            self._is_settled[parent] = count == unchanged_counts[parent] and self._is_same_profile and not has_mark
        self._refilled = self._find_refilled(added.target, with_survivor)

    def _unsettled(self, files: Iterable[IngestedFile]) -> Iterator[IngestedFile]:
        """Yield all but the unchanged files of the settled directories."""
        return (file for file in files if not (file.unchanged and self._is_settled.get(_parent_of(file.item))))

    @property
    def _was_added_before(self) -> bool:
        return bool(self._earlier_state)

    @property
    def _is_same_profile(self) -> bool:
        return self._earlier_state.get("profile") == self._profile

    def forget_refilled(self) -> None:
        """Drop the entries of refilled directories. Call this after `compare` and before publishing in parts. It
        blocks, and raises LocalError if the index fails.

        Otherwise a retry would find the files of the first part in such a directory, and take the other new files for
        edits of the old ones.
        """
        if self._refilled:
            refilled = [entry.path for entry in self._unsettled_entries() if self._is_in_refilled(entry.path)]
            self._index.update(self._key, removed=refilled)

    def newcomers(self, files: Sequence[IngestedFile]) -> dict[str, int]:
        """Return the newcomers among some files, as `AddTarget.newcomers` lists them. Call this after `compare`. It
        blocks.

        A newcomer replaces no row. Without an index, edits cannot be recognised, so every file is listed. Such a file
        may still replace a row that was written since the file's lineage began.
        """
        has_index = self._was_added_before
        files = list(self._unsettled(files))
        try:
            edits = {entry.path for file, entry in self._with_entries(files) if self._is_version_of(file, entry)}
        except LocalError:
            has_index = False
            edits = set()
        newcomers = {}
        for file in files:
            item = file.item
            if not item.lineage or _index_path(item) in edits:
                continue
            if has_index or not item.since_ms:
                newcomers[item.pool_path] = NEVER
            else:
                newcomers[item.pool_path] = item.since_ms
        return newcomers

    def _is_version_of(self, file: IngestedFile, entry: IndexEntry) -> bool:
        """Tell whether a file is the one that its entry describes, edited or not."""
        if self._is_in_refilled(entry.path) or self._is_from_another_card(file, entry):
            return False
        return entry.is_continued_by(file.item.lineage)

    def _is_from_another_card(self, file: IngestedFile, entry: IndexEntry) -> bool:
        """Tell whether a file on a FAT disk has the stamp of its index entry, but other content.

        A camera without a clock repeats its stamps on each card, so the lineage would take such a file for an edit.
        """
        stamp = file.item.stamp
        if file.item.kind != FILE or stamp != entry.stamp or not is_coarse(stamp.ctime_ns):
            return False
        return self._is_same_profile and _root_of(file) != entry.digest

    def _find_refilled(self, target: AddTarget, with_survivor: set[tuple[bytes, bool]]) -> set[bytes]:
        """Return the directories that had several files and have none of them left, as after `rm camera/*`.

        An editor's save also creates a new file, but seldom for every file in a directory. Files with dot names are
        counted apart, since `*` does not match them: `with_survivor` pairs a directory with whether dot names are meant.
        """
        lost_counts: Counter[tuple[bytes, bool]] = Counter()
        for entry in self._unsettled_entries():
            parent, name = split_local(entry.path)
            group = (parent, name.startswith(b"."))
            if entry.kind != FILE or group in with_survivor:
                continue
            if not target.leaves_out(escape_path(entry.path)):
                lost_counts[group] += 1
        return {parent for (parent, _), count in lost_counts.items() if count > 1}

    def _is_in_refilled(self, path: bytes) -> bool:
        parent, _name = split_local(path)
        return parent in self._refilled

    # --- recording an add ---------------------------------------------------------------------------------------------

    def record(
        self, pages: Iterable[tuple[Sequence[IngestedFile], AddOutcome]], target: AddTarget, *, is_last: bool = True
    ) -> None:
        """Index the files that were published. With `is_last`, also drop the entries of files that are gone. Forget
        long-unused sources too. This blocks, and only logs a failure.
        """
        now = int(time.time())
        state = {"profile": self._profile, "used": now}
        if self._was_added_before and not self._is_same_profile and not is_last:
            state["profile"] = ""  # while entries of two profiles are mixed, none may be used
        try:
            changed: list[IndexEntry] = []
            for page, outcome in pages:
                may_end_lineages = outcome.path != target.path or outcome.stored_as
                files = page if may_end_lineages else list(self._unsettled(page))
                entries = list(_entries_of(files, target, outcome))
                changed += self._changed_among(entries, files)
                if self._was_added_before:
                    self._recorded_hashes.extend(hash(entry.path) for entry in entries)
            gone = []
            if is_last and self._was_added_before:
                gone = self._find_gone(target)
            self._index.update(self._key, changed, gone, state)
            self._index.forget_unused(KEY_PREFIX, now - _UNUSED_SECONDS_MAX)
        except LocalError as error:
            _log.warning("the next add of %s will read every file again: %s", target.path, error)

    def _changed_among(self, entries: Sequence[IndexEntry], files: Sequence[IngestedFile]) -> list[IndexEntry]:
        """Return the new entries of these files that differ from what the index has."""
        indexed = {entry.path: entry for _, entry in self._with_entries(files)}
        return [entry for entry in entries if indexed.get(entry.path) != entry]

    def _find_gone(self, target: AddTarget) -> list[bytes]:
        """Return the indexed paths that this add has not recorded. A file that was left out of the add keeps its
        entry, if that entry is still usable.
        """
        hashes = self._recorded_hashes
        np.frombuffer(hashes, np.int64).sort()  # this sorts `hashes` in place

        def is_recorded(path: bytes) -> bool:
            at = bisect_left(hashes, hash(path))
            return at < len(hashes) and hashes[at] == hash(path)

        gone = []
        for entry in self._unsettled_entries():
            if is_recorded(entry.path):
                continue
            is_usable = self._is_same_profile and not self._is_in_refilled(entry.path)
            is_kept = is_usable and target.leaves_out(escape_path(entry.path))
            if not is_kept:
                gone.append(entry.path)
        return gone

    # --- reading the index in pages -----------------------------------------------------------------------------------

    def _with_entries(self, files: Iterable[IngestedFile]) -> Iterator[tuple[IngestedFile, IndexEntry]]:
        """Yield the files that the index had before this add, each with its entry."""
        if not self._was_added_before:
            return
        for page in batched(files, _LOOKUP_ENTRIES, strict=False):
            by_path = {_index_path(file.item): file for file in page}
            for path, entry in self._index.with_paths(self._key, by_path).items():
                yield by_path[path], entry

    def _unsettled_entries(self) -> Iterator[IndexEntry]:
        for parent, is_settled in self._is_settled.items():
            if not is_settled:
                yield from self._index.iter_children(self._key, parent)


def destination_of(key: str) -> str | None:
    """Return the pool path that an add's key in the file index names, or None if the key is damaged."""
    try:
        _origin, destination = json.loads(key.removeprefix(KEY_PREFIX))
    except ValueError, TypeError:
        return None
    return str(destination)


def _index_path(item: Item) -> bytes:
    return b"/".join(item.path)


def _parent_of(item: Item) -> bytes:
    return b"/".join(item.path[:-1])


def _content_if_unchanged(item: Item, files: dict[bytes, _StoredFile]) -> Content | None:
    stored = files.get(_index_path(item))
    if stored is None or stored.entry.stamp != item.stamp or stored.entry.lineage != item.lineage:
        return None
    return stored.content


def _entries_of(files: Sequence[IngestedFile], target: AddTarget, outcome: AddOutcome) -> Iterator[IndexEntry]:
    """Yield the index entries for the files of an add. The lineage of a file that was stored under another name is
    ended, so that the file stays a newcomer.
    """
    is_top_renamed = outcome.path != target.path
    for file in files:
        item = file.item
        if item.kind == DIRECTORY:
            continue
        entry = IndexEntry(_index_path(item), item.kind, item.stamp, item.lineage, _root_of(file))
        is_renamed = bool(outcome.stored_as) and outcome.path_of(item.pool_path) in outcome.stored_as
        if is_top_renamed or is_renamed:
            entry = entry.with_ended_lineage()
        yield entry


def _root_of(file: IngestedFile) -> Root:
    """Return the root of a file's content, which is empty for a link or a directory."""
    if file.built is not None:
        return file.built.cid
    content = file.unchanged or file.stored
    return content.root if content else b""


def _live_contents(txn: ReadTransaction, roots: Iterable[Root]) -> dict[Root, Content]:
    rows = (live_row_with_content(txn.table, root) for root in roots)
    return {row.content.root: row.content for row in rows if row is not None}
