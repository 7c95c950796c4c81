"""Remembers what this machine has added from the same source to the same destination, using the file index
(file_index.py).

`Ingest` asks which files are unchanged and need not be read again. publish.py asks which files are *newcomers*:
different files that only share their name with an older one, and so must not replace it. Afterwards it records the add.

A *refilled* directory is one whose files have all been replaced by others, as on a camera's card. Every file in it is a
newcomer.
"""

from __future__ import annotations

import asyncio
import json
import logging
import time
from array import array
from bisect import bisect_left
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import islice
from typing import Any, Final, TypeAlias

import numpy as np

from ralnode.api import LocalError, Root
from ralnode.api.filenames import escape_path
from ralnode.files.ingest.file_index import FileIndex, IndexEntry, split_local
from ralnode.files.ingest.model import Added, AddOptions
from ralnode.localfs.file_identity import is_coarse
from ralnode.localfs.model import DIRECTORY, FILE, IngestedFile, Item
from ralnode.namespace.model.add_target import AddOutcome, AddTarget
from ralnode.namespace.model.rows import NEVER, Content
from ralnode.namespace.query.published import live_row_with_content
from ralnode.namespace.query.queries import ReadTransaction
from ralnode.namespace.service.database import NamespaceDb

_log = logging.getLogger(__name__)
_Stored: TypeAlias = dict[bytes, tuple[IndexEntry, Content]]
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
_PAGE_ENTRIES: Final = 5000


class PreviousAdds:
    """The index of one source and destination. Its entries store `Item.lineage` in the field `birth_ns`."""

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
        self._key = KEY_PREFIX + json.dumps([options.origin.partition(":/")[2], options.target.path])
        self._folders: dict[bytes, _Stored] = {}
        self._refilled: set[bytes] = set()
        self._state: dict[str, Any] = {}
        """The state that the index had for this source before this add."""
        self._paths = array("q")
        """The hashes of the paths that this add has recorded."""

    async def content(self, item: Item) -> Content | None:
        """Return a file's content in the pool if the file is unchanged, and the content is live and complete. Return
        None if the file must be read.
        """
        if item.kind != FILE or not item.stamp.ctime_ns or not item.lineage:
            return None
        parent = b"/".join(item.path[:-1])
        files = self._folders.get(parent)
        if files is None:
            files = await self._stored(await asyncio.to_thread(self._children, parent))
            self._make_room(parent)
            self._folders[parent] = files
        return _unchanged(item, files)

    def has_record(self) -> bool:
        """Tell whether this source was added to this destination before. This blocks."""
        try:
            return bool(self._index.state(self._key))
        except LocalError:  # `record` reports it
            return False

    def _make_room(self, parent: bytes) -> None:
        """Evict the oldest folders from the cache. Keep those above `parent` and the most recent one, which the client
        may still be sending.
        """
        others = [each for each in self._folders if each and not parent.startswith(each + b"/")][:-1]
        count = sum(_FOLDER_WEIGHT + len(self._folders[each]) for each in others)
        for each in others:
            if count <= _CACHED_ENTRIES_MAX:
                return
            count -= _FOLDER_WEIGHT + len(self._folders.pop(each))

    async def contents(self, items: Sequence[Item]) -> list[Content | None]:
        """Return each file's content in the pool, or None if the file has changed or its content is not live and
        complete. This bypasses the cache of folders. Raise LocalError if the index fails.
        """
        entries = await asyncio.to_thread(self._index.with_paths, self._key, [b"/".join(item.path) for item in items])
        files = await self._stored(list(entries.values()))
        return [_unchanged(item, files) for item in items]

    async def release(self, items: Sequence[Item]) -> list[bool]:
        """Tell for each file whether its original may be deleted, and record that a later file of that name is a
        newcomer.

        The test is that of `contents`. Raise LocalError if the index fails.
        """
        contents = await self.contents(items)
        entries = await asyncio.to_thread(self._index.with_paths, self._key, [b"/".join(item.path) for item in items])
        released = [entry._replace(birth_ns=-abs(entry.birth_ns)) for entry in entries.values()]
        await asyncio.to_thread(self._index.update, self._key, released)
        return [content is not None for content in contents]

    async def _stored(self, entries: Sequence[IndexEntry]) -> _Stored:
        if not entries:
            return {}
        live = await self._namespace_db.read(partial(_live_contents, roots={entry.digest for entry in entries}))
        whole = await self._whole(live) if live else set()
        return {entry.path: (entry, live[entry.digest]) for entry in entries if entry.digest in whole}

    def _children(self, parent: bytes) -> list[IndexEntry]:
        try:
            is_same_profile = self._index.state(self._key).get("profile") == self._profile
            return list(self._index.children(self._key, parent).values()) if is_same_profile else []
        except LocalError:  # `record` reports it
            return []

    def compare(self, added: Added) -> None:
        """Compare the whole add with the index, in preparation for `newcomers` and `record`. This blocks."""
        self._refilled, self._paths = set(), array("q")
        try:
            self._state = self._index.state(self._key)
            if self._state:
                self._refilled = self._refilled_folders(added)
        except LocalError:
            self._state = {}

    def forget_refilled(self) -> None:
        """Drop the entries of refilled directories. Call this after `compare` and before publishing in parts. It
        blocks, and raises LocalError if the index fails.

        Otherwise a retry would find the files of the first part in such a directory, and take the other new files for
        edits of the old ones.
        """
        if self._refilled:
            refilled = [entry.path for entry in self._entries() if self._is_refilled(entry.path)]
            self._index.update(self._key, removed=refilled)

    def newcomers(self, files: Sequence[IngestedFile]) -> dict[str, int]:
        """Return the value of `AddTarget.newcomers` for some files. Call this after `compare`. It blocks."""
        is_indexed = bool(self._state)
        try:
            lineages = {
                entry.path: entry.birth_ns
                for file, entry in self._indexed(files)
                if not (self._is_refilled(entry.path) or self._is_from_another_card(file, entry))
            }
        except LocalError:
            is_indexed, lineages = False, {}
        return {
            item.pool_path: NEVER if is_indexed else item.since_ms or NEVER
            for item in (file.item for file in files)
            if item.lineage and lineages.get(b"/".join(item.path)) != item.lineage
        }

    def _is_from_another_card(self, file: IngestedFile, entry: IndexEntry) -> bool:
        """Tell whether a file on a FAT disk has the stamp of its index entry, but other content.

        A camera without a clock repeats its stamps on each card, so the lineage would take such a file for an edit.
        """
        stamp = file.item.stamp
        if file.item.kind != FILE or stamp != entry.stamp or not is_coarse(stamp.ctime_ns):
            return False
        return self._state.get("profile") == self._profile and _root_of(file) != entry.digest

    def record(
        self, pages: Iterable[tuple[Sequence[IngestedFile], AddOutcome]], target: AddTarget, *, is_last: bool = True
    ) -> None:
        """Index the files that were published. With `is_last`, also drop the entries of files that are gone. Forget
        long-unused sources too. This blocks, and only logs a failure.
        """
        now, is_same_profile = int(time.time()), self._state.get("profile") == self._profile
        try:
            new: list[IndexEntry] = []
            for files, outcome in pages:
                old = {entry.path: entry for _, entry in self._indexed(files)}
                entries = list(_entries_of(files, target, outcome))
                if self._state:
                    self._paths.extend(hash(entry.path) for entry in entries)
                new += (entry for entry in entries if old.get(entry.path) != entry)
            # While entries of two profiles are mixed, none may be used.
            state = {"profile": self._profile if is_last or is_same_profile or not self._state else "", "used": now}
            gone = self._gone(target, is_same_profile=is_same_profile) if is_last and self._state else []
            self._index.update(self._key, new, gone, state)
            self._index.forget_unused(KEY_PREFIX, now - _UNUSED_SECONDS_MAX)
        except LocalError as error:
            _log.warning("the next add of %s will read every file again: %s", target.path, error)

    def _gone(self, target: AddTarget, *, is_same_profile: bool) -> list[bytes]:
        np.frombuffer(self._paths, np.int64).sort()

        def is_added(path: bytes) -> bool:
            at = bisect_left(self._paths, hash(path))
            return at < len(self._paths) and self._paths[at] == hash(path)

        return [
            path
            for path in (entry.path for entry in self._entries() if not is_added(entry.path))
            if self._is_refilled(path) or not (is_same_profile and target.leaves_out(escape_path(path)))
        ]

    def _indexed(self, files: Iterable[IngestedFile]) -> Iterator[tuple[IngestedFile, IndexEntry]]:
        """Yield the files that the index had before this add, each with its entry."""
        left = iter(files)
        while self._state:
            page = {b"/".join(file.item.path): file for file in islice(left, _LOOKUP_ENTRIES)}
            if not page:
                return
            yield from ((page[path], entry) for path, entry in self._index.with_paths(self._key, page).items())

    def _refilled_folders(self, added: Added) -> set[bytes]:
        """Return the directories that had several files and have none of them left, as after `rm camera/*`.

        An editor's save also creates a new file, but seldom for every file in a directory.
        """
        with_survivor = {
            split_local(entry.path)[0]
            for file, entry in self._indexed(added.files)
            if entry.kind == FILE
            and file.item.stamp.inode == entry.stamp.inode
            and file.item.birth_ns <= entry.stamp.ctime_ns
        }
        lost = Counter(
            parent
            for entry in self._entries()
            if entry.kind == FILE
            and (parent := split_local(entry.path)[0]) not in with_survivor
            and not added.target.leaves_out(escape_path(entry.path))
        )
        return {parent for parent, count in lost.items() if count > 1}

    def _is_refilled(self, path: bytes) -> bool:
        return split_local(path)[0] in self._refilled

    def _entries(self) -> Iterator[IndexEntry]:
        if single := self._index.get(self._key, b""):
            yield single
        after = b""
        while page := self._index.page(self._key, after, _PAGE_ENTRIES):
            yield from page
            after = page[-1].path


def destination_of(key: str) -> str | None:
    """Return the pool path that an add's key in the file index names, or None if the key is damaged."""
    try:
        _origin, destination = json.loads(key.removeprefix(KEY_PREFIX))
    except (ValueError, TypeError):
        return None
    return str(destination)


def _unchanged(item: Item, files: _Stored) -> Content | None:
    found = files.get(b"/".join(item.path))
    return found[1] if found and (found[0].stamp, abs(found[0].birth_ns)) == (item.stamp, item.lineage) else None


def _entries_of(files: Sequence[IngestedFile], target: AddTarget, outcome: AddOutcome) -> Iterator[IndexEntry]:
    """Yield the index entries for the files of an add. A file that was stored under another name gets a negated
    lineage, so that it stays a newcomer.
    """
    for ingested in files:
        item = ingested.item
        if item.kind != DIRECTORY:
            is_renamed = outcome.path != target.path or (
                outcome.stored_as and f"{outcome.path}/{item.pool_path}" in outcome.stored_as
            )
            lineage = -item.lineage if is_renamed else item.lineage
            yield IndexEntry(b"/".join(item.path), item.kind, item.stamp, lineage, _root_of(ingested))


def _root_of(file: IngestedFile) -> Root:
    """Return the root of a file's content, which is empty for a link or a directory."""
    if file.built is not None:
        return file.built.cid
    content = file.unchanged or file.stored
    return content.root if content else b""


def _live_contents(txn: ReadTransaction, roots: Iterable[Root]) -> dict[Root, Content]:
    rows = (live_row_with_content(txn.table, root) for root in roots)
    return {row.content.root: row.content for row in rows if row is not None}
